{{- include "belay.defaults" . -}}
{{- if include "belay.enabled" . }}
{{ include "belay.rbac" (dict "root" . "component" "controller") }}
{{- end }}
