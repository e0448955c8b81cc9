{{/*
The cleanup Jobs: pods and Deployments outlive Belay, so what it wrote on them must be taken off while its program is still
at hand. They and all that they need are hooks, made before them and gone after them, since no other process should ever
have their rights.
*/}}

{{/*
Which Jobs there are, as a JSON list: when each runs, and its arguments besides `cleanup`. After an upgrade, and a rollback,
which is one that Helm runs other hooks for, what is on is left alone; while Scale and busy hints are on, the
controller itself takes off what nothing governs any more, so no Job is needed. The two of a release that can have
both have names of their own: to Argo CD and Kustomize two objects of one name are one.
*/}}
{{- define "belay.cleanup.jobs" -}}
{{- $jobs := list -}}
{{- $hold := .Values.evictionHold.enabled -}}
{{- $scales := eq (include "belay.scales" .) "true" -}}
{{- $busy := .Values.busyHints.enabled -}}
{{- $cost := .Values.deletionCost.enabled -}}
{{- if .Values.cleanup.enabled -}}
{{- if include "belay.enabled" . -}}
{{- $jobs = append $jobs (dict "component" "cleanup" "hook" "pre-delete" "args" (list "--stop-controller")) -}}
{{- end -}}
{{- if and .Values.cleanup.onUpgrade (or (not (and $scales $busy)) (include "belay.executedBefore" .)) -}}
{{- $args := list -}}
{{- range $flag, $is := dict "--keep-busy-hints" $busy "--keep-consolidation" (eq (toString .Values.consolidation.mode) "Execute") "--keep-deletion-costs" $cost "--keep-handovers" $scales "--keep-holds" (and $hold (not $scales)) -}}
{{- if $is -}}
{{- $args = append $args $flag -}}
{{- end -}}
{{- end -}}
{{- $name := ternary "leftovers" "cleanup" (eq (include "belay.enabled" .) "true") -}}
{{- $jobs = append $jobs (dict "component" $name "hook" "post-upgrade,post-rollback" "args" $args) -}}
{{- end -}}
{{- end -}}
{{- $jobs | toJson -}}
{{- end -}}

{{/* belay.cleanup.annotations (dict "job" . "weight" "0"); a failed Job stays for its log. */}}
{{- define "belay.cleanup.annotations" -}}
helm.sh/hook: {{ .job.hook }}
helm.sh/hook-weight: {{ .weight | quote }}
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end -}}

{{/*
The name of a hook's Job or Pod: (dict "root" $ "component" "cleanup" "spec" TEXT). Who applies rendered manifests keeps
these objects, whose pods cannot be changed, so another spec has another name. 54 leaves room for that in a label's value.
*/}}
{{- define "belay.hookName" -}}
{{ printf "%s-%s" (include "belay.fullname" .root) .component | trunc 54 | trimSuffix "-" }}-{{ sha256sum .spec | trunc 8 }}
{{- end -}}

{{/*
"true" if the previous consolidation mode may have been Execute. The controller then lacks permission to revert an
unfinished command, so a cleanup Job must do it. The chart does not use `lookup`, so it infers this from an upgrade to
Advise, or from executeNodePools still being set.
*/}}
{{- define "belay.executedBefore" -}}
{{- $mode := toString .Values.consolidation.mode -}}
{{- if or (and (eq $mode "Advise") .Release.IsUpgrade) (and (ne $mode "Execute") .Values.consolidation.executeNodePools) -}}true{{- end -}}
{{- end -}}
