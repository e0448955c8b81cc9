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
---
# RBAC grants patch permission on whole objects. This policy restricts Belay's ServiceAccounts to the fields they need.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $fullname }}-limits
  labels:
    {{- include "belay.labels" (dict "root" .) | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      # The resources that Belay can patch. Of their subresources, it can patch only pods/status.
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods, pods/status]
        operations: [UPDATE]
      - apiGroups: [apps]
        apiVersions: [v1]
        resources: [deployments]
        operations: [UPDATE]
      - apiGroups: [autoscaling]
        apiVersions: [v2]
        resources: [horizontalpodautoscalers]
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
    - name: by-belay
      expression: {{ printf "request.userInfo.username in %s" (toJson $own) | quote }}
  variables:
    - name: kind
      expression: request.resource.resource
    # Untyped, because the expressions cover several kinds, and fields that future Kubernetes versions add.
    - name: was
      expression: dyn(oldObject)
    - name: now
      expression: dyn(object)
    # The `spec` fields that a handover changes. A separate validation restricts changes to the pod template.
    - name: free
      expression: >-
        {"pods": [], "deployments": ["replicas", "minReadySeconds", "template"], "rollouts": ["replicas"],
        "horizontalpodautoscalers": ["minReplicas"], "scaledobjects": ["minReplicaCount"]}[variables.kind]
    - name: ownLabels
      expression: '["belay.dev/surge", "belay.dev/min-ready-seconds"]'
    - name: before
      expression: variables.was.metadata.?annotations.orValue({})
    - name: after
      expression: variables.now.metadata.?annotations.orValue({})
    - name: labelsBefore
      expression: variables.was.metadata.?labels.orValue({})
    - name: labelsAfter
      expression: variables.now.metadata.?labels.orValue({})
    - name: templateBefore
      expression: variables.was.spec.template.?metadata.?annotations.orValue({})
    - name: templateAfter
      expression: variables.now.spec.template.?metadata.?annotations.orValue({})
    - name: ownersBefore
      expression: variables.was.metadata.?ownerReferences.orValue([])
    - name: ownersAfter
      expression: variables.now.metadata.?ownerReferences.orValue([])
    - name: controllerBefore
      expression: variables.ownersBefore.filter(owner, owner.?controller.orValue(false))
    - name: controllerAfter
      expression: variables.ownersAfter.filter(owner, owner.?controller.orValue(false))
    # A Detach handover moves a pod from its ReplicaSet to that ReplicaSet's Deployment. A ReplicaSet's name starts with
    # the name of its Deployment.
    - name: detaches
      expression: >-
        {{ eq (include "belay.detaches" .) "true" }} && "belay.dev/detached" in variables.labelsAfter
        && variables.controllerBefore.exists(set, set.apiVersion == "apps/v1" && set.kind == "ReplicaSet"
        && variables.controllerAfter.exists(owner, owner.apiVersion == "apps/v1" && owner.kind == "Deployment"
        && set.name.startsWith(owner.name + "-")))
    # Allowed even if Detach is disabled, because pods can remain from before.
    - name: returns
      expression: >-
        ("belay.dev/detached" in variables.labelsBefore || "belay.dev/detached-from" in variables.before)
        && variables.controllerBefore.exists(owner, owner.apiVersion == "apps/v1" && owner.kind == "Deployment"
        && variables.controllerAfter.all(set, set.apiVersion == "apps/v1" && set.kind == "ReplicaSet"
        && set.name.startsWith(owner.name + "-")))
  validations:
    - expression: >-
        variables.now.spec.all(key, key in variables.free || variables.now.spec[?key] == variables.was.spec[?key])
        && variables.was.spec.all(key, key in variables.free || key in variables.now.spec)
      message: "Belay may change only the replica count in the spec of a workload or autoscaler, minReadySeconds of a Deployment, and no field in the spec of a pod"
      reason: Forbidden
    - expression: >-
        variables.kind != "pods" || (
        variables.now.status.all(key, key == "nominatedNodeName" ||
        variables.now.status[?key] == variables.was.status[?key])
        && variables.was.status.all(key, key == "nominatedNodeName" || key in variables.now.status))
      message: "Belay may change only nominatedNodeName in the status of a pod"
      reason: Forbidden
    - expression: >-
        variables.now.spec.?minReadySeconds.orValue(0) == variables.was.spec.?minReadySeconds.orValue(0)
        || variables.now.spec.?minReadySeconds.orValue(0) <= 3 && variables.was.spec.?minReadySeconds.orValue(0) <= 3
      message: "Belay may change minReadySeconds only between 0 and 3"
      reason: Forbidden
    - expression: >-
        variables.kind != "deployments" || (
        variables.now.spec.template.spec == variables.was.spec.template.spec
        && variables.now.spec.template.?metadata.?labels == variables.was.spec.template.?metadata.?labels
        && variables.templateAfter.all(key, key == "belay.dev/restart" ||
        variables.templateAfter[?key] == variables.templateBefore[?key])
        && variables.templateBefore.all(key, key == "belay.dev/restart" || key in variables.templateAfter))
      message: "Belay may change only the belay.dev/restart annotation in the pod template of a Deployment"
      reason: Forbidden
    - expression: >-
        variables.kind == "pods" || (
        variables.labelsAfter.all(key, key in variables.ownLabels || variables.labelsAfter[?key] == variables.labelsBefore[?key])
        && variables.labelsBefore.all(key, key in variables.ownLabels || key in variables.labelsAfter)
        && variables.after.all(key, key.startsWith("belay.dev/") || variables.after[?key] == variables.before[?key])
        && variables.before.all(key, key.startsWith("belay.dev/") || key in variables.after))
      message: "Belay may change only belay.dev/ annotations and the labels belay.dev/surge and belay.dev/min-ready-seconds on workloads and autoscalers"
      reason: Forbidden
    - expression: >-
        variables.now.metadata.?finalizers == variables.was.metadata.?finalizers && (
        variables.ownersAfter == variables.ownersBefore
        || variables.kind == "pods" && (variables.detaches || variables.returns)
        && variables.ownersAfter.filter(owner, !owner.?controller.orValue(false))
        == variables.ownersBefore.filter(owner, !owner.?controller.orValue(false)))
      message: "Belay may not change owners or finalizers, except to detach a pod from its ReplicaSet and to return it"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $fullname }}-limits
  labels:
    {{- include "belay.labels" (dict "root" .) | nindent 4 }}
spec:
  policyName: {{ $fullname }}-limits
  validationActions: [Deny]
---
# Restricts Belay's permission to delete ReplicaSets.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $fullname }}-deletions
  labels:
    {{- include "belay.labels" (dict "root" .) | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        resources: [replicasets]
        operations: [DELETE]
  matchConditions:
    - name: by-belay
      expression: {{ printf "request.userInfo.username in %s" (toJson $own) | quote }}
  validations:
    - expression: oldObject.spec.replicas == 0
      message: "Belay may delete only ReplicaSets without replicas"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $fullname }}-deletions
  labels:
    {{- include "belay.labels" (dict "root" .) | nindent 4 }}
spec:
  policyName: {{ $fullname }}-deletions
  validationActions: [Deny]
{{- end }}
