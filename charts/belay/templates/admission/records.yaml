{{- include "belay.defaults" . -}}
{{- if and .Values.admissionPolicy.enabled (include "belay.enabled" .) }}
{{- $fullname := include "belay.fullname" . }}
{{- $own := include "belay.writers" . | fromJsonArray }}
{{- $free := concat $own .Values.admissionPolicy.exemptUsers }}
# Allows only Belay to change its state annotations and its busy label. Updates that leave them unchanged are allowed,
# such as those by Kubernetes controllers, `kubectl apply` or an autoscaler.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $fullname }}-records
  labels:
    {{- include "belay.labels" (dict "root" .) | nindent 4 }}
spec:
  # An expression error must not block updates across the whole cluster.
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      # CREATE is not matched, so that backups can be restored. The status subresources are matched, because a status
      # update can also change annotations.
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods, pods/status]
        operations: [UPDATE]
      - apiGroups: [apps]
        apiVersions: [v1]
        resources: [deployments, deployments/status]
        operations: [UPDATE]
      - apiGroups: [autoscaling]
        apiVersions: [v2]
        resources: [horizontalpodautoscalers, horizontalpodautoscalers/status]
        operations: [UPDATE]
      - apiGroups: [keda.sh]
        apiVersions: [v1alpha1]
        resources: [scaledobjects]
        operations: [UPDATE]
      - apiGroups: [argoproj.io]
        apiVersions: [v1alpha1]
        resources: [rollouts]
        operations: [UPDATE]
  matchConditions:
    - name: by-somebody-else
      expression: {{ printf "!(request.userInfo.username in %s)" (toJson $free) | quote }}
    # `kubectl rollout undo` restores an old ReplicaSet's annotations together with its pod template, so updates that
    # change the pod template are exempt.
    - name: not-a-release
      expression: request.resource.resource != "deployments" || object.spec.template == oldObject.spec.template
  variables:
    - name: keys
      expression: '["belay.dev/managed", "belay.dev/busy-since", "belay.dev/handovers", "belay.dev/surge"]'
    # KEDA copies a ScaledObject's annotations to its HorizontalPodAutoscaler. Belay ignores those copies, so an HPA is
    # treated as having no annotations while a ScaledObject controls it. Both the old and the new object are checked;
    # otherwise, adding or removing the owner reference could bypass the policy.
    - name: wasCopy
      expression: >-
        request.resource.resource == "horizontalpodautoscalers" &&
        oldObject.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false)
        && owner.kind == "ScaledObject" && owner.apiVersion.startsWith("keda.sh/"))
    - name: isCopy
      expression: >-
        request.resource.resource == "horizontalpodautoscalers" &&
        object.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false)
        && owner.kind == "ScaledObject" && owner.apiVersion.startsWith("keda.sh/"))
    - name: before
      expression: "variables.wasCopy ? {} : oldObject.metadata.?annotations.orValue({})"
    - name: after
      expression: "variables.isCopy ? {} : object.metadata.?annotations.orValue({})"
    - name: changed
      expression: variables.keys.filter(key, variables.before[?key] != variables.after[?key])
  validations:
    - expression: variables.changed.size() == 0
      messageExpression: >-
        "belay: only Belay writes the annotation " + variables.changed.join(", ") +
        "; do not change or remove it (to configure a workload, set belay.dev/handover)"
      reason: Forbidden
    - expression: >-
        request.resource.resource != "pods" || oldObject.metadata.?labels[?"belay.dev/busy"] ==
        object.metadata.?labels[?"belay.dev/busy"]
      message: "belay: only Belay writes the label belay.dev/busy, based on its busy rules; do not change or remove it"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $fullname }}-records
  labels:
    {{- include "belay.labels" (dict "root" .) | nindent 4 }}
spec:
  policyName: {{ $fullname }}-records
  validationActions: [Deny]
{{- end }}
