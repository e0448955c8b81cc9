{{/*
Busy rules: custom rules first, then preset rules with their overrides. The list is built only here, so that the
configuration, the RBAC rules and the webhook entries always agree.
*/}}

{{/* The names of the chart's presets, as a JSON list. */}}
{{- define "belay.presets" -}}
{{- $names := list -}}
{{- range $path, $_ := .Files.Glob "files/presets/*.yaml" -}}
{{- $names = append $names (base $path | trimSuffix ".yaml") -}}
{{- end -}}
{{- $names | sortAlpha | toJson -}}
{{- end -}}

{{/* A preset's rules as a JSON list. Fails if it is invalid. belay.presetRules (dict "root" $ "preset" "arc") */}}
{{- define "belay.presetRules" -}}
{{- $known := include "belay.presets" .root | fromJsonArray -}}
{{- if not (has .preset $known) -}}
{{- fail (printf "busyHints.presets contains unknown preset %s. Available presets: %s" .preset (join ", " $known | default "none")) -}}
{{- end -}}
{{- $rules := .root.Files.Get (printf "files/presets/%s.yaml" .preset) | fromYamlArray -}}
{{- range $rules -}}
{{- if not (kindIs "map" .) -}}
{{- fail (printf "files/presets/%s.yaml of the chart is not a list of busy rules: %v" $.preset .) -}}
{{- end -}}
{{- end -}}
{{- if not $rules -}}
{{- fail (printf "files/presets/%s.yaml of the chart has no busy rules" .preset) -}}
{{- end -}}
{{- $rules | toJson -}}
{{- end -}}

{{/* All rules as a JSON list. Empty if busy hints are disabled. */}}
{{- define "belay.busyRules" -}}
{{- $busy := .Values.busyHints -}}
{{- $rules := list -}}
{{- if $busy.enabled -}}
{{- $rules = concat $rules $busy.rules -}}
{{- range $preset := $busy.presets -}}
{{- $overrides := get $busy.presetOverrides $preset | default dict -}}
{{- range $rule := include "belay.presetRules" (dict "root" $ "preset" $preset) | fromJsonArray -}}
{{/* Merges key by key, because sprig's mergeOverwrite treats false and empty lists as unset. */}}
{{- range $key, $value := $overrides -}}
{{- if kindIs "map" $value -}}
{{- $merged := get $rule $key | default dict -}}
{{- range $inner, $setting := $value -}}
{{- $_ := set $merged $inner $setting -}}
{{- end -}}
{{- $_ := set $rule $key $merged -}}
{{- else -}}
{{- $_ := set $rule $key $value -}}
{{- end -}}
{{- end -}}
{{- $rules = append $rules $rule -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $rules | toJson -}}
{{- end -}}

{{/* The RBAC resource name of an `owner`, `owner.through` or `related`. */}}
{{- define "belay.ownerResource" -}}
{{- .resource | default (printf "%ss" (lower .kind)) -}}
{{- end -}}

{{/*
The owner resources of all rules, as a JSON map from API group to a sorted list without duplicates.
belay.ownerResources (dict "root" $ "deleted" true) returns only those that a rule can delete.
*/}}
{{- define "belay.ownerResources" -}}
{{- $deleted := .deleted -}}
{{- $groups := dict -}}
{{- range $rule := include "belay.busyRules" .root | fromJsonArray -}}
{{- with $rule.owner -}}
{{- $read := list . -}}
{{- with .through -}}
{{- $read = append $read . -}}
{{- end -}}
{{- if $deleted -}}
{{- $read = ternary (list .) list (eq (dig "eviction" "idle" "Allow" $rule) "DeleteOwner") -}}
{{- end -}}
{{- range $read -}}
{{- $resources := append (get $groups .group | default list) (include "belay.ownerResource" .) -}}
{{- $_ := set $groups .group ($resources | uniq | sortAlpha) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $groups | toJson -}}
{{- end -}}

{{/* The resources that rules read as `related`, in the format of belay.ownerResources. */}}
{{- define "belay.relatedResources" -}}
{{- $groups := dict -}}
{{- range include "belay.busyRules" . | fromJsonArray -}}
{{- with .related -}}
{{- $resources := append (get $groups .group | default list) (include "belay.ownerResource" .) -}}
{{- $_ := set $groups .group ($resources | uniq | sortAlpha) -}}
{{- end -}}
{{- end -}}
{{- $groups | toJson -}}
{{- end -}}

{{/* The rules with one of these `waitFor` values, as a JSON list. belay.rulesWaitingFor (list $ "Job") */}}
{{- define "belay.rulesWaitingFor" -}}
{{- $rules := list -}}
{{- range include "belay.busyRules" (first .) | fromJsonArray -}}
{{- if has (.waitFor | default "Job") (rest $) -}}
{{- $rules = append $rules . -}}
{{- end -}}
{{- end -}}
{{- $rules | toJson -}}
{{- end -}}
