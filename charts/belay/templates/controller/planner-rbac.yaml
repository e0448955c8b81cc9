{{- include "belay.defaults" . -}}
{{- /* A role of its own, which owns the ConsolidationPlan: when plans are switched off, the garbage collector removes the last one. */ -}}
{{- if and .Values.rbac.create (include "belay.plans" .) }}
{{- $name := include "belay.plannerName" . }}
{{- include "belay.planner.role" (dict "root" . "name" $name "rules" (include "belay.rules.cluster.planner" .)) }}
{{- if .Values.consolidation.instanceTypes }}
{{- include "belay.planner.role" (dict "root" . "name" $name "namespace" .Release.Namespace "rules" (include "belay.rules.instanceTypes" .)) }}
{{- else if .Values.rbac.karpenterNamespace }}
{{- include "belay.planner.role" (dict "root" . "name" $name "namespace" .Values.rbac.karpenterNamespace "rules" (include "belay.rules.karpenterMetrics" .)) }}
{{- end }}
{{- end }}
