{{- include "belay.defaults" . -}}
{{- include "belay.validate" . -}}
{{- if include "belay.enabled" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "belay.fullname" . }}-config
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "belay.labels" (dict "root" .) | nindent 4 }}
data:
  config.yaml: |
    {{- include "belay.config" . | nindent 4 }}
  {{- with .Values.webhook.clientAuth.caBundle }}
  client-ca.crt: {{ toJson . }}
  {{- end }}
{{- end }}
