{{/* What the controller may do for plans, beside what _rbac.tpl grants it whatever is on: pods and Events. */}}

{{- define "belay.rules.cluster.planner" -}}
# What a plan is made from. Each kind is granted whether or not it is served: it may come later.
- apiGroups: [""]
  resources: [nodes, namespaces, persistentvolumeclaims, persistentvolumes, events, limitranges]
  verbs: [list, watch]
- apiGroups: [apps]
  resources: [daemonsets]
  verbs: [list, watch]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [list, watch]
- apiGroups: [storage.k8s.io]
  resources: [storageclasses, csinodes, csidrivers, volumeattachments]
  verbs: [list, watch]
- apiGroups: [node.k8s.io]
  resources: [runtimeclasses]
  verbs: [list, watch]
- apiGroups: [scheduling.k8s.io]
  resources: [priorityclasses]
  verbs: [list, watch]
- apiGroups: [resource.k8s.io]
  resources: [resourceslices, resourceclaims, resourceclaimtemplates, deviceclasses, devicetaintrules]
  verbs: [list, watch]
- apiGroups: [karpenter.sh]
  resources: [nodepools, nodeclaims]
  verbs: [list, watch]
- apiGroups: [belay.dev]
  resources: [consolidationplans]
  verbs: [create]
# Some API servers (OpenShift's) let only those give an object an owner who may delete it.
- apiGroups: [belay.dev]
  resources: [consolidationplans]
  resourceNames: [cluster]
  verbs: [get, list, watch, patch, delete]
- apiGroups: [belay.dev]
  resources: [consolidationplans/status]
  resourceNames: [cluster]
  verbs: [patch]
# What a command is decided from, and whether anything is left of one.
- apiGroups: [""]
  resources: [nodes]
  verbs: [get]
- apiGroups: [karpenter.sh]
  resources: [nodeclaims]
  verbs: [get]
# The plan's owner.
- apiGroups: [rbac.authorization.k8s.io]
  resources: [clusterroles]
  resourceNames: [{{ include "belay.plannerName" . | quote }}]
  verbs: [get]
{{- if eq (toString .Values.consolidation.mode) "Execute" }}
# The taint of the nodes that go.
- apiGroups: [""]
  resources: [nodes]
  verbs: [patch]
# The node that replaces them, and their own end.
- apiGroups: [karpenter.sh]
  resources: [nodeclaims]
  verbs: [create, patch, delete]
# The template of that node.
- apiGroups: [karpenter.sh]
  resources: [nodepools]
  verbs: [get]
# A NodeClaim names its NodePool as an owner whose deletion waits for it.
- apiGroups: [karpenter.sh]
  resources: [nodepools/finalizers]
  verbs: [update]
{{- end }}
{{- end -}}

{{/*
"true" where the mode may have been Execute until now: a command may be left, which the controller has lost the rights to
undo. Templates ask no cluster, so only an upgrade to Advise tells, or pools that are still named.
*/}}
{{- define "belay.executedBefore" -}}
{{- $mode := toString .Values.consolidation.mode -}}
{{- if or (and (eq $mode "Advise") .Release.IsUpgrade) (and (ne $mode "Execute") .Values.consolidation.executeNodePools) -}}true{{- end -}}
{{- end -}}

{{- define "belay.rules.cleanup.command" -}}
# Undoes what is left of a consolidation: taints, a replacement, the record.
- apiGroups: [""]
  resources: [nodes]
  verbs: [get, list, patch]
- apiGroups: [karpenter.sh]
  resources: [nodeclaims]
  verbs: [get, list, patch, delete]
- apiGroups: [belay.dev]
  resources: [consolidationplans]
  resourceNames: [cluster]
  verbs: [get]
- apiGroups: [belay.dev]
  resources: [consolidationplans/status]
  resourceNames: [cluster]
  verbs: [patch]
{{- end -}}

{{- define "belay.rules.instanceTypes" -}}
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [{{ .Values.consolidation.instanceTypes | quote }}]
  verbs: [list, watch]
{{- end -}}

{{- define "belay.rules.karpenterMetrics" -}}
# Instance types and prices, from Karpenter's pods, whose names are not known beforehand.
- apiGroups: [""]
  resources: [pods/proxy]
  verbs: [get]
{{- end -}}

{{/* A role of the controller's and its binding: (dict "root" $ "name" NAME "rules" YAML), with "namespace" a Role. */}}
{{- define "belay.planner.role" -}}
{{- $component := dict "root" .root "component" "controller" -}}
{{- $kind := ternary "ClusterRole" "Role" (empty .namespace) -}}
{{- range $suffix := list "" "Binding" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}{{ $suffix }}
metadata:
  name: {{ $.name }}
  {{- with $.namespace }}
  namespace: {{ . | quote }}
  {{- end }}
  labels:
    {{- include "belay.labels" $component | nindent 4 }}
{{- if $suffix }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $kind }}
  name: {{ $.name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "belay.serviceAccountName" $component }}
    namespace: {{ $.root.Release.Namespace | quote }}
{{- else }}
rules:
  {{- $.rules | nindent 2 }}
{{- end }}
{{- end }}
{{- end -}}
