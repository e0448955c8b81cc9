{{- define "belay.validate.forecast" -}}
{{- $values := .Values.forecast -}}
{{- $interval := include "belay.seconds" $values.interval | int -}}
{{- if or (lt $interval 1) (gt $interval 1800) -}}
{{- fail (printf "forecast.interval is %s, but must be from 1s to 30m. The alerts need several forecasts per hour" $values.interval) -}}
{{- end -}}
{{- /* A UTF-16 file has a zero byte between the letters. */ -}}
{{- if and $values.baseline (not (contains `"findings"` (replace "\x00" "" $values.baseline))) -}}
{{- fail "forecast.baseline is not the JSON text of a baseline. Save /baseline.json of the forecast's page, and use --set-file forecast.baseline=FILE" -}}
{{- end -}}
{{- if gt (len $values.baseline) 1000000 -}}
{{- fail "forecast.baseline exceeds 1 MB, which is the limit of a ConfigMap. Use /baseline.json of the forecast's page, which omits pods and fixes" -}}
{{- end -}}
{{- if and $values.baseline (not (include "belay.forecast.isCompleteJson" $values.baseline)) -}}
{{- fail "forecast.baseline is truncated or is not valid JSON. Save /baseline.json of the forecast's page again" -}}
{{- end -}}
{{- if eq (int .Values.adminPort) 65535 -}}
{{- fail "adminPort is 65535, but the forecast's page needs the next port. Use a lower port" -}}
{{- end -}}
{{- range $component := list "webhook" "controller" -}}
{{- if eq (index $.Values $component).serviceAccount.name (printf "%s-forecast" (include "belay.fullname" $)) -}}
{{- fail (printf "%s.serviceAccount.name is the name of the forecast's read-only ServiceAccount. Use another name" $component) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Like `--baseline`, this ignores comment lines and a byte order mark. Helm cannot parse UTF-16, so only its end is checked. */}}
{{- define "belay.forecast.isCompleteJson" -}}
{{- $text := replace "\x00" "" . | trimPrefix "\ufeff" -}}
{{- $json := regexReplaceAll `(?m)^\s*(#|//).*$` $text "" | trim -}}
{{- if ternary (hasSuffix "}" $json) (hasKey (fromJson $json) "findings") (contains "\x00" .) -}}
true
{{- end -}}
{{- end -}}
