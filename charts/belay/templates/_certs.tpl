{{/* Helpers for certificates from cert-manager or an existing Secret. */}}

{{/* The mount path of the certificate Secret. */}}
{{- define "belay.certs.folder" -}}
/etc/belay-certs
{{- end -}}

{{/* The Secret that contains the serving certificate. Empty in auto mode, in which each replica issues its own. */}}
{{- define "belay.certs.secretName" -}}
{{- if eq .Values.certs.mode "certManager" -}}
{{ include "belay.webhookName" . }}-tls
{{- else if eq .Values.certs.mode "existingSecret" -}}
{{ .Values.certs.existingSecret.name }}
{{- end -}}
{{- end -}}

{{/* "true" if cert-manager's cainjector, and not the controller, writes the caBundle. */}}
{{- define "belay.certs.injected" -}}
{{- if and (eq .Values.certs.mode "certManager") .Values.certs.certManager.caInjector -}}true{{- end -}}
{{- end -}}

{{/*
A component's certificate volume, or empty if it needs none. The controller mounts only ca.crt, and only if it writes
the caBundle.
belay.certs.volume (dict "root" $ "component" "webhook")
*/}}
{{- define "belay.certs.volume" -}}
{{- $isWebhook := eq .component "webhook" -}}
{{- $needed := or $isWebhook (not (include "belay.certs.injected" .root)) -}}
{{- with include "belay.certs.secretName" .root -}}
{{- if $needed -}}
secret:
  secretName: {{ . | quote }}
  {{- if not $isWebhook }}
  # Handovers need no certificate, so the controller starts without this Secret and logs that it is missing.
  optional: true
  items:
    - key: ca.crt
      path: ca.crt
  {{- end }}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Annotations of both webhook configurations. */}}
{{- define "belay.certs.annotations" -}}
{{- $annotations := deepCopy .Values.admission.annotations -}}
{{- if include "belay.certs.injected" . -}}
{{- $_ := set $annotations "cert-manager.io/inject-ca-from" (printf "%s/%s" .Release.Namespace (include "belay.webhookName" .)) -}}
{{- end -}}
{{- with $annotations }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{/* Rejects conflicting certificate values. */}}
{{- define "belay.validate.certs" -}}
{{- $certs := .Values.certs -}}
{{- with .Values.webhook.clientAuth -}}
{{- if ne (empty .caBundle) (empty .commonNames) -}}
{{- fail "webhook.clientAuth needs both caBundle and commonNames, because a CA can also sign certificates of other clients. Set both, or disable it with --set-json 'webhook.clientAuth={\"caBundle\":\"\",\"commonNames\":[]}'" -}}
{{- end -}}
{{- if and .caBundle (or (contains "PRIVATE KEY" .caBundle) (not (contains "-----BEGIN CERTIFICATE-----" .caBundle))) -}}
{{- fail "webhook.clientAuth.caBundle must contain PEM certificates as UTF-8 text, without base64 encoding of the file and without a private key. Set it with --set-file webhook.clientAuth.caBundle=ca.crt" -}}
{{- end -}}
{{- end -}}
{{- $inject := "cert-manager.io/inject-ca-from" -}}
{{- if hasKey .Values.admission.annotations $inject -}}
{{- fail (printf "admission.annotations sets %s, so cainjector and Belay could overwrite each other's caBundle. Remove the annotation and set certs.mode to certManager, which adds it" $inject) -}}
{{- end -}}
{{- if and (eq $certs.mode "existingSecret") (not $certs.existingSecret.name) -}}
{{- fail "certs.mode is existingSecret, but certs.existingSecret.name is empty. Set it to a Secret that contains tls.crt, tls.key and ca.crt" -}}
{{- end -}}
{{- if and (ne $certs.mode "existingSecret") $certs.existingSecret.name -}}
{{- fail (printf "certs.existingSecret.name is %s and certs.mode is %s, which does not use that Secret. Remove the name, or set certs.mode to existingSecret" $certs.existingSecret.name $certs.mode) -}}
{{- end -}}
{{- if eq $certs.existingSecret.name (include "belay.caSecretName" .) -}}
{{- fail (printf "certs.existingSecret.name is %s, which is reserved for the CA that Belay creates in auto mode. Use another name" $certs.existingSecret.name) -}}
{{- end -}}
{{- if ne $certs.mode "certManager" -}}
{{- if $certs.certManager.issuerRef -}}
{{- fail (printf "certs.certManager.issuerRef is set and certs.mode is %s, which does not use an issuer. Remove issuerRef, or set certs.mode to certManager" $certs.mode) -}}
{{- end -}}
{{- else -}}
{{- if and $certs.certManager.issuerRef (not $certs.certManager.issuerRef.name) -}}
{{- fail "certs.certManager.issuerRef has no name. Set the issuer's name, or leave issuerRef empty to let the chart create a CA" -}}
{{- end -}}
{{- if lt (include "belay.seconds" $certs.certManager.duration | int) 3600 -}}
{{- fail (printf "certs.certManager.duration is %s, but cert-manager requires at least 1h" $certs.certManager.duration) -}}
{{- end -}}
{{- end -}}
{{- end -}}
