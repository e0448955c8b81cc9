{{- include "belay.defaults" . -}}
{{- if include "belay.enabled" . }}
{{ include "belay.podDisruptionBudget" (dict "root" . "component" "controller") }}
{{- end }}
