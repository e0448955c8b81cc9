{{- include "belay.defaults" . -}}
{{- if and (include "belay.enabled" .) (eq .Values.certs.mode "certManager") }}
{{- $labels := include "belay.labels" (dict "root" . "component" "webhook") -}}
{{- $authority := printf "%s-ca" (include "belay.webhookName" .) -}}
{{- $issuer := .Values.certs.certManager.issuerRef -}}
{{- if not $issuer }}
{{- $issuer = dict "kind" "Issuer" "name" $authority "group" "cert-manager.io" }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ include "belay.webhookName" . }}-self-signed
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $authority }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  isCA: true
  commonName: {{ $authority }}
  secretName: {{ $authority }}
  # Ten years, and the same key when it is renewed: the cainjector trusts the new authority alone at once, and only by the
  # key do the serving certificates of the old one stay good until they are renewed themselves.
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Never
  issuerRef:
    group: cert-manager.io
    kind: Issuer
    name: {{ include "belay.webhookName" . }}-self-signed
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $authority }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  ca:
    secretName: {{ $authority }}
---
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "belay.webhookName" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  secretName: {{ include "belay.certs.secretName" . }}
  dnsNames:
    - {{ include "belay.webhookDnsName" . }}
    {{- include "belay.standbyDnsNames" . }}
  duration: {{ .Values.certs.certManager.duration }}
  usages:
    - digital signature
    - server auth
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  issuerRef:
    {{- toYaml $issuer | nindent 4 }}
{{- end }}
