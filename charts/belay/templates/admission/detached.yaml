{{- include "belay.defaults" . -}}
{{- if and (include "belay.limits" .) (include "belay.detaches" .) }}
{{- $name := printf "%s-detached" (include "belay.fullname" .) }}
# A ReplicaSet that deletes a pod just as Belay detaches it never observes that deletion, and creates no pod for five
# minutes. After a denial, it decides again without that pod.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "belay.labels" (dict "root" .) | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE]}
  matchConditions:
    - name: by-replicaset-controller
      expression: request.userInfo.username == "system:serviceaccount:kube-system:replicaset-controller"
  validations:
    - expression: >-
        !("belay.dev/detached-from" in oldObject.metadata.?annotations.orValue({}))
        || !oldObject.metadata.?ownerReferences.orValue([]).exists(owner, owner.kind == "Deployment")
      message: "Belay has detached this pod from its ReplicaSet, and removes it itself; no action is needed"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "belay.labels" (dict "root" .) | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
