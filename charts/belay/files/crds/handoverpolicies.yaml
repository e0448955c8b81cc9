apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: handoverpolicies.belay.dev
spec:
  group: belay.dev
  names:
    categories:
    - belay
    kind: HandoverPolicy
    plural: handoverpolicies
    shortNames:
    - hop
    singular: handoverpolicy
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec['targetRef','selector']['name','matchLabels','matchExpressions']
      name: Target
      type: string
    - jsonPath: .spec.handover
      name: Handover
      type: string
    - jsonPath: .status.conditions[?(@.type=="Protected")].status
      name: Protected
      type: string
    - jsonPath: .status.conditions[?(@.type=="Protected")].reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          HandoverPolicy protects workloads in its namespace from downtime during node
          drains. Belay delays the eviction of a protected pod until a replacement pod is
          available. This process is called a handover.
        properties:
          spec:
            description: |-
              The workloads to protect and how to replace their pods. Set exactly one of targetRef and selector.

              Belay denies the eviction of a protected pod with HTTP 429, which eviction clients retry, and starts a replacement
              pod. Belay allows the eviction when the replacement is available on a node that is not being removed, or when the
              deadline passes.
            properties:
              fieldManager:
                description: |-
                  Field manager that Belay uses to patch the pod template and the replica count. Set it if a GitOps tool removes
                  changes made by other field managers; for Flux, use flux-client-side-apply. Defaults to belay.
                maxLength: 128
                minLength: 1
                nullable: true
                type: string
              handover:
                default: Auto
                description: |-
                  How Belay creates the replacement pod. Restart triggers one rollout, like `kubectl rollout restart`; use it for
                  Deployments with one replica. Scale temporarily adds replicas, through the workload's autoscaler if it has one;
                  use it for workloads that can run an extra replica. Detach removes the pod from its ReplicaSet, which then
                  creates the replacement; it does not modify the Deployment. Auto uses Detach. If that is disabled, cannot work or is
                  rejected, Auto uses Restart while the workload has one replica, and Scale otherwise. With a selector, Auto skips
                  Deployments with the strategy Recreate or with maxSurge: 0.
                enum:
                - Restart
                - Scale
                - Detach
                - Auto
                type: string
              ignoreEvictors:
                description: |-
                  User names whose evictions are allowed without a handover. A trailing * matches a prefix. Use it for eviction
                  clients that do not drain nodes, such as the Vertical Pod Autoscaler updater.
                items:
                  type: string
                maxItems: 64
                type: array
              maxDetachedPods:
                description: |-
                  Maximum number of held pods of a workload that Belay replaces concurrently with Detach. Defaults to 10. Pods with
                  a required topology spread constraint are replaced one at a time.
                format: int32
                maximum: 100.0
                minimum: 1.0
                nullable: true
                type: integer
              onBlocked:
                description: |-
                  What Belay does if a handover makes no progress. Release, the default, allows the eviction after about a minute,
                  unless waiting protects the workload's last pod or a PodDisruptionBudget denies the eviction. Wait holds the pod
                  until the deadline.
                enum:
                - Release
                - Wait
                nullable: true
                type: string
              onFailure:
                default: Release
                description: |-
                  What Belay does if no replacement pod becomes available in time. Release allows the eviction. RollBack also
                  reverts Belay's change to the pod template.
                enum:
                - Release
                - RollBack
                type: string
              preStopSeconds:
                description: |-
                  Seconds of the preStop sleep that Belay adds to new pods that a Service selects and that have no preStop hook, so
                  that proxies remove a deleted pod before it stops. Belay raises the pod's grace period by as much. Defaults to 5.
                  0 disables the sleep.
                format: int32
                maximum: 300.0
                minimum: 0.0
                nullable: true
                type: integer
              readinessDeadlineSeconds:
                default: 600
                description: |-
                  Maximum time in seconds that Belay holds an eviction. After this time the eviction is allowed, even if no
                  replacement pod is available.
                format: int32
                maximum: 86400.0
                minimum: 1.0
                type: integer
              selector:
                description: |-
                  Selects the Deployments to protect in the policy's namespace. Matches the labels of the Deployment, not of its
                  pods, and must not be empty. Set exactly one of targetRef and selector.
                nullable: true
                properties:
                  matchExpressions:
                    description: >-
                      matchExpressions is a list of label selector requirements. The requirements are
                      ANDed.
                    items:
                      description: >-
                        A label selector requirement is a selector that contains values, a key, and an
                        operator that relates the key and values.
                      properties:
                        key:
                          description: key is the label key that the selector applies to.
                          type: string
                        operator:
                          description: >-
                            operator represents a key's relationship to a set of values. Valid operators
                            are In, NotIn, Exists and DoesNotExist.
                          type: string
                        values:
                          description: >-
                            values is an array of string values. If the operator is In or NotIn, the values
                            array must be non-empty. If the operator is Exists or DoesNotExist, the values
                            array must be empty. This array is replaced during a strategic merge patch.
                          items:
                            type: string
                          type: array
                      required:
                      - key
                      - operator
                      type: object
                    type: array
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: >-
                      matchLabels is a map of {key,value} pairs. A single {key,value} in the
                      matchLabels map is equivalent to an element of matchExpressions, whose key field is
                      "key", the operator is "In", and the values array contains only "value". The
                      requirements are ANDed.
                    type: object
                type: object
              surgeReplicas:
                default: 1
                description: |-
                  Maximum number of replicas that Belay temporarily adds to a workload while its pods are held. Only applies if
                  handover is Scale.
                format: int32
                maximum: 100.0
                minimum: 1.0
                type: integer
              targetRef:
                description: >-
                  The workload to protect, in the policy's namespace. Set exactly one of
                  targetRef and selector.
                nullable: true
                properties:
                  apiVersion:
                    description: "API version of the workload: apps/v1 for a Deployment, or argoproj.io/v1alpha1 for a Rollout. Optional."
                    maxLength: 253
                    nullable: true
                    type: string
                  kind:
                    default: Deployment
                    description: "Kind of the workload: Deployment, or Rollout for Argo Rollouts. A Rollout requires handover: Auto or Scale."
                    enum:
                    - Deployment
                    - Rollout
                    type: string
                  name:
                    description: Name of the workload to protect.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              trigger:
                default: OnEviction
                description: |-
                  When a handover starts. OnEviction starts it when a client requests the pod's eviction. OnDoom also starts it
                  when Belay detects that the pod's node is about to be removed.
                enum:
                - OnEviction
                - OnDoom
                type: string
            type: object
            x-kubernetes-validations:
            - message: set exactly one of targetRef and selector
              rule: has(self.targetRef) != has(self.selector)
            - message: >-
                selector must not be empty; to protect a whole namespace, use the Helm value
                evictionHold.defaultPolicy
              rule: "!has(self.selector) || (has(self.selector.matchLabels) && size(self.selector.matchLabels) > 0) || (has(self.selector.matchExpressions) && size(self.selector.matchExpressions) > 0)"
            - message: >-
                targetRef.apiVersion must be apps/v1 for a Deployment and argoproj.io/v1alpha1
                for a Rollout
              rule: "!has(self.targetRef) || !has(self.targetRef.apiVersion) || self.targetRef.apiVersion.startsWith(self.targetRef.kind == 'Rollout' ? 'argoproj.io/' : 'apps/')"
          status:
            description: >-
              Whether the policy protects its workloads, and the result of the most recent
              handover.
            nullable: true
            properties:
              conditions:
                description: |-
                  Conditions of the policy. TargetSupported: the selected workloads exist and support the handover method.
                  ZeroDowntimeUpdateStrategy: their update strategy can replace a pod without downtime. Protected: Belay protects
                  all selected workloads. If a condition is not True, its message explains why.
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
              lastHandover:
                description: The most recent handover that ended under this policy, and its outcome.
                nullable: true
                properties:
                  message:
                    description: Human-readable explanation of how the handover ended.
                    nullable: true
                    type: string
                  outcome:
                    description: |-
                      How the handover ended, such as HandedOver, Expired or Failed. The values are those of status.outcome in an
                      EvictionHold.
                    type: string
                  releasedAt:
                    description: Time when the hold was released and Belay started to allow the pod's eviction.
                    format: date-time
                    type: string
                  victim:
                    description: Name of the pod whose eviction was held.
                    type: string
                  workload:
                    description: Name of the workload that the held pod belonged to.
                    type: string
                required:
                - outcome
                - releasedAt
                - victim
                - workload
                type: object
              observedGeneration:
                description: The metadata.generation of the policy that the conditions are based on.
                format: int64
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: HandoverPolicy
        type: object
    served: true
    storage: true
    subresources:
      status: {}
