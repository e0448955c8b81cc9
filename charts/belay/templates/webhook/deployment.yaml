{{- include "belay.defaults" . -}}
{{- if include "belay.enabled" . }}
{{ include "belay.deployment" (dict "root" . "component" "webhook") }}
{{- end }}
