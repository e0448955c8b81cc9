apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: evictionholds.belay.dev
spec:
  group: belay.dev
  names:
    categories:
    - belay
    kind: EvictionHold
    plural: evictionholds
    shortNames:
    - hold
    singular: evictionhold
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.victim.name
      name: Victim
      priority: 1
      type: string
    - jsonPath: .status.phase
      name: Phase
      priority: 1
      type: string
    - jsonPath: .status.reason
      name: Reason
      type: string
    - jsonPath: .spec.workload.name
      name: Workload
      priority: 1
      type: string
    - jsonPath: .spec.victim.node
      name: Node
      priority: 1
      type: string
    - jsonPath: .spec.evictor
      name: Evictor
      priority: 1
      type: string
    - jsonPath: .spec.deadline
      name: Deadline
      priority: 1
      type: string
    - jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "One held eviction: what is awaited, and until when at the latest."
        properties:
          spec:
            description: "One held eviction: what is awaited, and until when at the latest."
            properties:
              deadline:
                description: When the victim is released at the latest.
                format: date-time
                type: string
              evictor:
                description: User name of who asked first.
                nullable: true
                type: string
              reason:
                description: Why it is held.
                enum:
                - Handover
                - Busy
                - Retire
                type: string
              requestedAt:
                description: When the eviction was first asked for.
                format: date-time
                type: string
              trigger:
                default: Eviction
                description: What it began with.
                enum:
                - Eviction
                - Doom
                - EvictionRequest
                type: string
              victim:
                description: The pod whose eviction was asked for.
                properties:
                  name:
                    description: Its name.
                    type: string
                  node:
                    description: Its node.
                    nullable: true
                    type: string
                  templateHash:
                    description: "Its label pod-template-hash: the revision that it belongs to."
                    nullable: true
                    type: string
                  uid:
                    description: Its UID.
                    type: string
                required:
                - name
                - uid
                type: object
              workload:
                description: "What it belongs to: its Deployment, or the owner that tells whether it is busy."
                nullable: true
                properties:
                  group:
                    description: Its API group; absent for the core.
                    nullable: true
                    type: string
                  kind:
                    description: Its kind.
                    type: string
                  name:
                    description: Its name.
                    type: string
                  uid:
                    description: Its UID.
                    type: string
                required:
                - kind
                - name
                - uid
                type: object
            required:
            - deadline
            - reason
            - requestedAt
            - victim
            type: object
            x-kubernetes-validations:
            - message: the spec of an EvictionHold never changes
              rule: self == oldSelf
          status:
            description: How far a hold is.
            nullable: true
            properties:
              completedAt:
                description: When the victim was gone and the workload whole again.
                format: date-time
                nullable: true
                type: string
              conditions:
                description: "Released: the victim may go."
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
              deadline:
                description: >-
                  An earlier deadline than spec.deadline, where the node was seen to go at a time
                  of its own.
                format: date-time
                nullable: true
                type: string
              fromRevision:
                description: Revision of the Deployment just before its restart.
                format: int64
                nullable: true
                type: integer
              lastRequestedAt:
                description: >-
                  When its eviction was last asked for, as far as that is after requestedAt;
                  noted once a minute at most.
                format: date-time
                nullable: true
                type: string
              message:
                description: The same in a sentence.
                nullable: true
                type: string
              outcome:
                description: How a hold ended.
                enum:
                - HandedOver
                - NotNeeded
                - VictimGone
                - Expired
                - Failed
                - Reverted
                - Abandoned
                - JobEnded
                - Retired
                nullable: true
                type: string
              phase:
                description: The state of a hold.
                enum:
                - Pending
                - Active
                - Released
                - Completed
                nullable: true
                type: string
              reason:
                description: What it waits for or how it ended, in a word.
                nullable: true
                type: string
              releasedAt:
                description: When the victim was released.
                format: date-time
                nullable: true
                type: string
              restartedAt:
                description: When the Deployment was restarted for this victim.
                format: date-time
                nullable: true
                type: string
              revertedAt:
                description: >-
                  When somebody was seen to have taken the first try back; the second time ends
                  the hold.
                format: date-time
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: EvictionHold
        type: object
    served: true
    storage: true
    subresources:
      status: {}
