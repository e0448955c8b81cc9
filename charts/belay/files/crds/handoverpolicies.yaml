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
        description: Which workloads are handed over before their pods are evicted, and how.
        properties:
          spec:
            description: |-
              Which workloads are handed over before their pods are evicted, and how.

              An eviction of a pod of such a workload is refused (HTTP 429, which every drainer retries) while Belay makes
              the Deployment roll out a replacement; it goes through when the replacement is available on a node that
              stays, or when the deadline has passed.
            properties:
              fieldManager:
                description: |-
                  Field manager under which the pod template and the number of replicas are patched, for GitOps tools that strip
                  what they do not know (Flux: flux-client-side-apply). Belay's own where absent.
                maxLength: 128
                minLength: 1
                nullable: true
                type: string
              handover:
                default: Restart
                description: |-
                  How the replacement is made to serve. Restart rolls the Deployment out once, as `kubectl rollout restart`
                  does; it is for Deployments with one replica. Scale adds replicas for a while, by the Deployment or by the
                  autoscaler that governs it; it is for Deployments that tolerate another copy.
                enum:
                - Restart
                - Scale
                type: string
              ignoreEvictors:
                description: |-
                  User names whose evictions pass unheld; a trailing * matches a prefix. For evictors that do not drain
                  nodes, as the VPA updater.
                items:
                  type: string
                maxItems: 64
                type: array
              onFailure:
                default: Release
                description: |-
                  What happens when no replacement came in time. Release lets the victim go; RollBack puts the pod template
                  back first.
                enum:
                - Release
                - RollBack
                type: string
              readinessDeadlineSeconds:
                default: 600
                description: >-
                  A victim is held at most this long, in seconds; then it is released, whatever
                  happened.
                format: int32
                maximum: 86400.0
                minimum: 1.0
                type: integer
              selector:
                description: The Deployments by their labels (those of the Deployment, not of its pods).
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
                description: >-
                  How many replicas are added at most while victims wait for their stand-ins
                  (Scale).
                format: int32
                maximum: 100.0
                minimum: 1.0
                type: integer
              targetRef:
                description: The workload by name.
                nullable: true
                properties:
                  apiVersion:
                    description: >-
                      apps/v1, or argoproj.io/v1alpha1 for a Rollout, as autoscalers name their
                      targets; may be left out.
                    maxLength: 253
                    nullable: true
                    type: string
                  kind:
                    default: Deployment
                    description: "Deployment, or Rollout (Argo Rollouts, with handover: Scale)."
                    enum:
                    - Deployment
                    - Rollout
                    type: string
                  name:
                    description: Its name.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              trigger:
                default: OnEviction
                description: |-
                  When a handover begins: OnEviction, when the eviction of a pod is asked for; OnDoom, also when the pod's node is
                  seen to be about to go.
                enum:
                - OnEviction
                - OnDoom
                type: string
            type: object
            x-kubernetes-validations:
            - message: set exactly one of targetRef and selector
              rule: has(self.targetRef) != has(self.selector)
            - message: "selector must not be empty: to cover a whole namespace use the Helm value evictionHold.defaultPolicy"
              rule: "!has(self.selector) || (has(self.selector.matchLabels) && size(self.selector.matchLabels) > 0) || (has(self.selector.matchExpressions) && size(self.selector.matchExpressions) > 0)"
            - message: >-
                targetRef.apiVersion must be apps/v1 for a Deployment and argoproj.io/v1alpha1
                for a Rollout
              rule: "!has(self.targetRef) || !has(self.targetRef.apiVersion) || self.targetRef.apiVersion.startsWith(self.targetRef.kind == 'Rollout' ? 'argoproj.io/' : 'apps/')"
          status:
            description: What Belay found and did.
            nullable: true
            properties:
              conditions:
                description: TargetSupported, ZeroDowntimeUpdateStrategy, Protected.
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
                description: The last handover and how it ended.
                nullable: true
                properties:
                  message:
                    description: Why, in a sentence.
                    nullable: true
                    type: string
                  outcome:
                    description: How it ended.
                    type: string
                  releasedAt:
                    description: When the victim was released.
                    format: date-time
                    type: string
                  victim:
                    description: The pod that was held.
                    type: string
                  workload:
                    description: Its Deployment.
                    type: string
                required:
                - outcome
                - releasedAt
                - victim
                - workload
                type: object
              observedGeneration:
                description: The generation that the conditions speak of.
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
