{{- include "belay.defaults" . -}}
{{- /*
A controller acts on every hold in the cluster, so two Helm releases would end each other's handovers. Helm refuses a
release that contains an object of another release, and this object has the same name in all of them. It grants nothing.
With rbac.create=false, the installer may lack permission to create it.
*/}}
{{- if and .Values.rbac.create (include "belay.enabled" .) }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: belay-only-one-release-per-cluster
  labels:
    {{- include "belay.labels" (dict "root" .) | nindent 4 }}
{{- end }}
