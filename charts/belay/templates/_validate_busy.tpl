{{/*
Busy rule checks that the schema cannot express, because it does not read presets or compare values. Each message
includes the rule and the fix. The Job in check.yaml also compiles the expressions.
*/}}
{{- define "belay.validate.busyHints" -}}
{{- $busy := .Values.busyHints -}}
{{- $excluded := include "belay.excludedNamespaces" . | fromJsonArray -}}
{{- if and (not $busy.presets) (not $busy.rules) -}}
{{- fail (printf "busyHints.enabled is true but busyHints.presets and busyHints.rules are empty, so no rule applies to any pod. Add a preset (available presets: %s) or a custom rule" (include "belay.presets" . | fromJsonArray | join ", " | default "none")) -}}
{{- end -}}
{{- range $preset, $_ := $busy.presetOverrides -}}
{{- if not (has $preset $busy.presets) -}}
{{- fail (printf "busyHints.presetOverrides contains preset %s, which is not in busyHints.presets (%s). Add the preset, or remove the override" $preset (join ", " $busy.presets | default "empty")) -}}
{{- end -}}
{{- end -}}

{{- $names := list -}}
{{- range $rule := include "belay.busyRules" . | fromJsonArray -}}
{{- $where := printf "busyHints: rule %s" $rule.name -}}
{{- if has $rule.name $names -}}
{{- fail (printf "busyHints: two rules are named %s, but names must be unique across custom rules and presets, because each names a webhook entry. Rename your custom rule" $rule.name) -}}
{{- end -}}
{{- $names = append $names $rule.name -}}

{{- $selector := $rule.podSelector | default dict -}}
{{- if not (or $selector.matchLabels $selector.matchExpressions) -}}
{{- fail (printf "%s has an empty podSelector, which would select every pod in the cluster. Set matchLabels or matchExpressions" $where) -}}
{{- end -}}
{{- include "belay.validate.labels" (dict "where" $where "selector" $selector) -}}
{{- range $rule.namespaces -}}
{{- if has . $excluded -}}
{{- fail (printf "%s lists namespace %s, which is excluded. Belay ignores the release namespace, kube-system and evictionHold.excludedNamespaces. Remove the namespace from the rule or from evictionHold.excludedNamespaces" $where .) -}}
{{- end -}}
{{- end -}}

{{- $owner := $rule.owner | default dict -}}
{{- if eq (dig "eviction" "idle" "Allow" $rule) "DeleteOwner" -}}
{{- if ne ($rule.waitFor | default "Job") "Job" -}}
{{- fail (printf "%s has eviction.idle DeleteOwner, which requires waitFor Job. Use Allow" $where) -}}
{{- end -}}
{{- if not $owner -}}
{{- fail (printf "%s has eviction.idle DeleteOwner but no owner to delete. Set owner, or use Allow" $where) -}}
{{- end -}}
{{- if $owner.through -}}
{{- fail (printf "%s has eviction.idle DeleteOwner and an indirect owner (through %s). Deleting that owner would also delete its other pods. Use Allow, or make %s the owner" $where $owner.through.kind $owner.through.kind) -}}
{{- end -}}
{{- end -}}
{{- if and (eq ($rule.waitFor | default "Job") "StatefulSet") (or $owner.through (ne (printf "%v/%v" $owner.group $owner.kind) "apps/StatefulSet")) -}}
{{- fail (printf "%s has waitFor StatefulSet. Set owner to {group: apps, kind: StatefulSet}" $where) -}}
{{- end -}}
{{- with $rule.related -}}
{{- if and (not .group) (or (eq (lower .kind) "secret") (eq (include "belay.ownerResource" .) "secrets")) -}}
{{- fail (printf "%s reads Secrets in related, but eviction responses could reveal their data. Use another kind" $where) -}}
{{- end -}}
{{- end -}}
{{- range $index, $state := $rule.states -}}
{{/* Ignores string literals, field names after a dot, and variables that a CEL macro binds. */}}
{{- $code := regexReplaceAll `"(\\.|[^"\\])*"|'(\\.|[^'\\])*'` $state.when "''" -}}
{{- range $name, $key := dict "owner" "owner" "linked" "linkedPods" "related" "related" -}}
{{- $used := regexMatch (printf `(^|[^.\w])%s\b` $name) $code -}}
{{- $bound := regexMatch (printf `\(\s*%s\s*,` $name) $code -}}
{{- if and $used (not $bound) (not (get $rule $key)) -}}
{{- fail (printf "%s reads %s in states[%d].when, but does not define %s, so the expression could never be evaluated. Add %s to the rule" $where $name $index $key $key) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- if or (gt (include "belay.seconds" ($rule.maxBusy | default "6h") | int) 432000) (lt (include "belay.seconds" ($rule.maxBusy | default "6h") | int) 1) -}}
{{- fail (printf "%s has maxBusy %s, but it must be more than 0s and at most 120h (GitHub's 5-day limit for self-hosted jobs)" $where $rule.maxBusy) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Rejects invalid labels early. The API server would reject them mid-upgrade (`apimachinery/pkg/util/validation`). */}}
{{- define "belay.validate.labels" -}}
{{- $word := `[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?` -}}
{{- $part := `[a-z0-9]([-a-z0-9]*[a-z0-9])?` -}}
{{- $how := "at most 63 letters, digits, '-', '_' and '.', with a letter or digit at both ends" -}}
{{- $terms := .selector.matchExpressions | default list -}}
{{- range $key, $value := .selector.matchLabels -}}
{{- $terms = append $terms (dict "key" $key "values" (list $value)) -}}
{{- end -}}
{{- range $terms -}}
{{- if or (not (regexMatch (printf `^(%s(\.%s)*/)?%s$` $part $part $word) .key)) (regexMatch `^[^/]{254}` .key) -}}
{{- fail (printf "%s: podSelector: %q is not a valid label key. Use an optional DNS prefix and '/', then %s" $.where .key $how) -}}
{{- end -}}
{{- range .values -}}
{{- if not (regexMatch (printf `^(%s)?$` $word) .) -}}
{{- fail (printf "%s: podSelector: %q is not a valid label value. Use %s" $.where . $how) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
