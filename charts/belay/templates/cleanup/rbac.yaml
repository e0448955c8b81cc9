{{- include "belay.defaults" . -}}
{{- range include "belay.cleanup.jobs" . | fromJsonArray }}
{{- $annotations := include "belay.cleanup.annotations" (dict "job" . "weight" "-5") }}
---
{{ include "belay.rbac" (dict "root" $ "component" .component "rules" .hook "annotations" $annotations) }}
{{- end }}
