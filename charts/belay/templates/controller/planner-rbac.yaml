{{- include "belay.defaults" . -}}
{{- /*
The controller's additional permissions for consolidation; rbac.yaml covers pods and writing Events.
This ClusterRole is separate because it owns the ConsolidationPlan: when consolidation is disabled, the garbage collector
deletes the last plan.
*/ -}}
{{- if and .Values.rbac.create (include "belay.plans" .) }}
{{- $component := dict "root" . "component" "controller" }}
{{- $name := include "belay.plannerName" . }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- include "belay.labels" $component | nindent 4 }}
rules:
  # The inputs of a plan. Kinds that the cluster does not serve yet can be added later.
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
  - apiGroups: [autoscaling.x-k8s.io]
    resources: [capacitybuffers]
    verbs: [list, watch]
  # Reads the sizes of node groups from kube-system. This is not a Role, because some providers and GitOps projects
  # do not allow a chart to create objects in that namespace.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [cluster-autoscaler-status]
    verbs: [get]
  - apiGroups: [belay.dev]
    resources: [consolidationplans]
    verbs: [create]
  # Some API servers, such as OpenShift's, require the delete permission to set an object's owner.
  - apiGroups: [belay.dev]
    resources: [consolidationplans]
    resourceNames: [cluster]
    verbs: [get, list, watch, patch, delete]
  - apiGroups: [belay.dev]
    resources: [consolidationplans/status]
    resourceNames: [cluster]
    verbs: [patch]
  # Live reads before a consolidation command starts, and to find what an interrupted command left.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
  - apiGroups: [karpenter.sh]
    resources: [nodeclaims]
    verbs: [get]
  # Reads this ClusterRole to set it as the plan's owner.
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [clusterroles]
    resourceNames: [{{ $name | quote }}]
    verbs: [get]
  {{- if eq (toString .Values.consolidation.mode) "Execute" }}
  # Taints the nodes that are being removed.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [patch]
  # Live reads that show whether the pods of a command return.
  - apiGroups: [""]
    resources: [resourcequotas]
    verbs: [list]
  - apiGroups: [apps]
    resources: [deployments, replicasets, statefulsets]
    verbs: [get]
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get]
  - apiGroups: [argoproj.io]
    resources: [rollouts]
    verbs: [get]
  # Creates the replacement node and deletes the removed nodes.
  - apiGroups: [karpenter.sh]
    resources: [nodeclaims]
    verbs: [create, patch, delete]
  # Reads the template for the replacement node.
  - apiGroups: [karpenter.sh]
    resources: [nodepools]
    verbs: [get]
  # Required to set blockOwnerDeletion in a NodeClaim's reference to its NodePool.
  - apiGroups: [karpenter.sh]
    resources: [nodepools/finalizers]
    verbs: [update]
  {{- end }}
  {{- if include "belay.steers" . }}
  # Evicts the pods of the nodes that are being removed.
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # Sets status.nominatedNodeName on their replacement pods.
  - apiGroups: [""]
    resources: [pods/status]
    verbs: [patch]
  {{- if not (include "belay.holds" .) }}
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
  {{- end }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "belay.labels" $component | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "belay.serviceAccountName" $component }}
    namespace: {{ .Release.Namespace | quote }}
{{- if or .Values.consolidation.instanceTypes .Values.rbac.karpenterNamespace }}
{{- $namespace := ternary .Values.rbac.karpenterNamespace .Release.Namespace (empty .Values.consolidation.instanceTypes) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "belay.labels" $component | nindent 4 }}
rules:
  {{- if .Values.consolidation.instanceTypes }}
  # Reads instance types and prices from a ConfigMap in Belay's namespace.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ .Values.consolidation.instanceTypes | quote }}]
    verbs: [list, watch]
  {{- else }}
  # Reads instance types and prices from Karpenter's pods, whose names are not known in advance.
  - apiGroups: [""]
    resources: [pods/proxy]
    verbs: [get]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "belay.labels" $component | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "belay.serviceAccountName" $component }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
{{- end }}
