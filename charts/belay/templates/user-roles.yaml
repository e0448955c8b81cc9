{{- include "belay.defaults" . -}}
{{- if and .Values.rbac.create .Values.rbac.aggregateToUserRoles (include "belay.holds" .) }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "belay.fullname" . }}-view
  labels:
    {{- include "belay.labels" (dict "root" .) | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [belay.dev]
    resources: {{ .Values.evictionHold.enabled | ternary "[handoverpolicies, evictionholds]" "[evictionholds]" }}
    verbs: [get, list, watch]
{{- if .Values.evictionHold.enabled }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "belay.fullname" . }}-edit
  labels:
    {{- include "belay.labels" (dict "root" .) | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  # EvictionHolds are omitted, so that users who can write policies cannot forge or release a hold.
  - apiGroups: [belay.dev]
    resources: [handoverpolicies]
    verbs: [create, update, patch, delete, deletecollection]
{{- end }}
{{- end }}
