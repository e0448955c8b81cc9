{{- include "belay.defaults" . -}}
{{- range .Values.extraObjects }}
---
{{ toYaml . }}
{{- end }}
