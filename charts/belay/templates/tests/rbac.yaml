{{- include "belay.defaults" . -}}
{{- /* The permissions of the pod that `helm test` runs. */ -}}
{{- if and .Values.rbac.create (include "belay.helmTest" .) }}
{{- $component := dict "root" . "component" "probe" }}
{{- $name := printf "%s-probe" (include "belay.fullname" .) }}
{{- $annotations := include "belay.cleanup.annotations" (dict "job" (dict "hook" "test") "weight" "-5") }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- include "belay.labels" $component | nindent 4 }}
  annotations:
    {{- $annotations | nindent 4 }}
rules:
  # The probe checks which Service receives eviction requests.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingwebhookconfigurations]
    resourceNames: [{{ include "belay.fullname" . | quote }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "belay.labels" $component | nindent 4 }}
  annotations:
    {{- $annotations | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "belay.serviceAccountName" $component }}
    namespace: {{ .Release.Namespace | quote }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "belay.labels" $component | nindent 4 }}
  annotations:
    {{- $annotations | nindent 4 }}
rules:
  # The probe sends a dry-run eviction for a pod that does not exist.
  - apiGroups: [""]
    resources: [pods/eviction]
    resourceNames: [belay-canary]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "belay.labels" $component | nindent 4 }}
  annotations:
    {{- $annotations | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "belay.serviceAccountName" $component }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
