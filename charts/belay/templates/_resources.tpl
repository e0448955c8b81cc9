{{/*
Lowers each default request to the limit that the user has set, because Kubernetes rejects a request above its limit.
It takes a component's `values` and `defaults`, and modifies the values.
*/}}
{{- define "belay.resources.capRequests" -}}
{{- $resources := .values.resources | default dict -}}
{{- $requests := $resources.requests | default dict -}}
{{- $limits := $resources.limits | default dict -}}
{{- range $name, $default := .defaults.resources.requests -}}
{{- $limit := get $limits $name -}}
{{- $amount := include "belay.resources.amount" $limit | float64 -}}
{{- $isDefault := eq (toString (get $requests $name)) $default -}}
{{- if and $isDefault (gt $amount 0.0) (lt $amount (include "belay.resources.amount" $default | float64)) -}}
{{- $_ := set $requests $name $limit -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Converts a quantity such as 50m, 0.5 or 48Mi to a number. It is 0 for other text, and for a suffix above Gi. */}}
{{- define "belay.resources.amount" -}}
{{- $factors := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 -}}
{{- $suffix := regexFind "[A-Za-z]*$" (toString .) -}}
{{- mulf (toString . | trimSuffix $suffix | float64) (get $factors $suffix | default 0) -}}
{{- end -}}
