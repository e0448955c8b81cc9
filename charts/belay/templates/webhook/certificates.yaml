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
  # Valid for 10 years, and renewed with the same key. cainjector replaces the CA in the caBundle immediately, so existing
  # serving certificates remain valid only if the key is unchanged.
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
