{{- include "belay.defaults" . -}}
{{- if and .Values.admissionPolicy.enabled (include "belay.enabled" .) }}
{{- $fullname := include "belay.fullname" . }}
{{- $own := include "belay.writers" . | fromJsonArray }}
{{- $free := concat $own .Values.admissionPolicy.exemptUsers }}
# Only Belay writes what it keeps on objects for itself. Whoever changes an object and leaves these as they are passes: the
# API server's own controllers, `kubectl apply`, an autoscaler.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $fullname }}-records
  labels:
    {{- include "belay.labels" (dict "root" .) | nindent 4 }}
spec:
  # An expression that cannot be evaluated must not block the objects of a whole cluster.
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      # Objects that are created carry what they are given: a restored backup is no attack. Who may write a status may write
      # annotations with it.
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
    # `kubectl rollout undo` brings an old ReplicaSet's annotations back with its pod template; whoever changes what a
    # Deployment runs may.
    - name: not-a-release
      expression: request.resource.resource != "deployments" || object.spec.template == oldObject.spec.template
  variables:
    - name: keys
      expression: '["belay.dev/managed", "belay.dev/busy-since", "belay.dev/handovers", "belay.dev/surge"]'
    # KEDA copies a ScaledObject's annotations to the autoscaler that it makes. Belay writes on the ScaledObject, and what
    # stands on an autoscaler that one controls means nothing to it: there is no record while, and only while, that is so.
    # Both sides are looked at, or an owner that comes with a record, or goes from one, would let it pass.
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
        ": leave it as it is (belay.dev/handover is yours to set)"
      reason: Forbidden
    - expression: >-
        request.resource.resource != "pods" || oldObject.metadata.?labels[?"belay.dev/busy"] ==
        object.metadata.?labels[?"belay.dev/busy"]
      message: "belay: only Belay writes the label belay.dev/busy, by its busy rules: leave it as it is"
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
# RBAC grants the right to patch whole objects. This leaves Belay's own accounts what they need of it.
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
      # As far as there are rights: of subresources there are none.
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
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
    # Of no type, since one expression is for several kinds and for fields that are yet to come.
    - name: was
      expression: dyn(oldObject)
    - name: now
      expression: dyn(object)
    # What of `spec` a surge writes; of the pod template more is said below.
    - name: free
      expression: >-
        {"pods": [], "deployments": ["replicas", "template"], "horizontalpodautoscalers": ["minReplicas"],
        "scaledobjects": ["minReplicaCount"], "rollouts": ["replicas"]}[variables.kind]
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
  validations:
    - expression: >-
        variables.now.spec.all(key, key in variables.free || variables.now.spec[?key] == variables.was.spec[?key])
        && variables.was.spec.all(key, key in variables.free || key in variables.now.spec)
      message: "Belay may change how many replicas there are, and of pods nothing of spec"
      reason: Forbidden
    - expression: >-
        variables.kind != "deployments" || (
        variables.now.spec.template.spec == variables.was.spec.template.spec
        && variables.now.spec.template.?metadata.?labels == variables.was.spec.template.?metadata.?labels
        && variables.templateAfter.all(key, key == "belay.dev/restart" ||
        variables.templateAfter[?key] == variables.templateBefore[?key])
        && variables.templateBefore.all(key, key == "belay.dev/restart" || key in variables.templateAfter))
      message: "Belay may restart Deployments, by the annotation belay.dev/restart of the pod template, not change what they run"
      reason: Forbidden
    - expression: >-
        variables.kind == "pods" || (
        variables.labelsAfter.all(key, key == "belay.dev/surge" || variables.labelsAfter[?key] == variables.labelsBefore[?key])
        && variables.labelsBefore.all(key, key == "belay.dev/surge" || key in variables.labelsAfter)
        && variables.after.all(key, key.startsWith("belay.dev/") || variables.after[?key] == variables.before[?key])
        && variables.before.all(key, key.startsWith("belay.dev/") || key in variables.after))
      message: "Belay may write annotations of its own on workloads and autoscalers, no others and no labels but belay.dev/surge"
      reason: Forbidden
    - expression: >-
        variables.now.metadata.?ownerReferences == variables.was.metadata.?ownerReferences
        && variables.now.metadata.?finalizers == variables.was.metadata.?finalizers
      message: "Belay may not change owners or finalizers"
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
# The same of the right to delete ReplicaSets.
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
