{{/* Deletion cost checks that the schema cannot express: duration ranges and comparisons between values. */}}
{{- define "belay.validate.deletionCost" -}}
{{- $cost := .Values.deletionCost -}}
{{- $binding := .Values.admission.binding -}}
{{- range $key, $longest := dict "settlePeriod" "1h" "standDownPeriod" "24h" -}}
{{- $value := get $cost $key -}}
{{- $seconds := include "belay.seconds" $value | int -}}
{{- if or (lt $seconds 1) (gt $seconds (include "belay.seconds" $longest | int)) -}}
{{- fail (printf "deletionCost.%s is %s, but must be at least 1s and at most %s" $key $value $longest) -}}
{{- end -}}
{{- end -}}
{{- $value := `[A-Za-z0-9*]([-A-Za-z0-9_.*]{0,61}[A-Za-z0-9*])?` -}}
{{- $label := printf `([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?=(%s)?` $value -}}
{{- range $cost.nodePools -}}
{{- if not (regexMatch (printf `^(%s|%s(,%s)*)$` $value $label $label) .) -}}
{{- fail (printf "deletionCost.nodePools: %q is not a pool name, a pattern such as gpu-*, or labels such as \"tier=batch,arch=arm64\"" .) -}}
{{- end -}}
{{- end -}}
{{- if ge (int $cost.writesPerSecond) (int .Values.writesPerSecond) -}}
{{- fail (printf "deletionCost.writesPerSecond (%v) must be less than writesPerSecond (%v), which limits all writes. Otherwise, deletion cost writes could delay drains. Lower the first value or raise the second" $cost.writesPerSecond .Values.writesPerSecond) -}}
{{- end -}}
{{- if and (eq $binding.failurePolicy "Fail") (lt (int .Values.webhook.replicas) 2) -}}
{{- fail "admission.binding.failurePolicy is Fail with only one webhook replica. While that replica restarts, no pod outside the excluded namespaces could be scheduled. Set webhook.replicas to 2 or more, or failurePolicy to Ignore" -}}
{{- end -}}
{{- end -}}
