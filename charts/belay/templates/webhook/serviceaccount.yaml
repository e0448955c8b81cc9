{{- include "belay.defaults" . -}}
{{- if include "belay.enabled" . }}
{{ include "belay.serviceAccount" (dict "root" . "component" "webhook") }}
{{- end }}
