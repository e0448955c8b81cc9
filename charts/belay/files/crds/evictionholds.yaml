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
      name: Pod
      type: string
    - jsonPath: .spec.victim.node
      name: Node
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.outcome
      name: Outcome
      type: string
    - jsonPath: .status.reason
      name: Reason
      type: string
    - jsonPath: .status.heldFor
      name: Held
      type: string
    - jsonPath: ..['status','spec'].deadline
      name: Deadline
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .spec.workload.name
      name: Workload
      priority: 1
      type: string
    - jsonPath: .status.method
      name: Method
      priority: 1
      type: string
    - jsonPath: .spec.evictor
      name: Evictor
      priority: 1
      type: string
    - jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          EvictionHold records that Belay is delaying the eviction of a pod, what it is
          waiting for, and the deadline. While a pod is held, Belay denies its eviction with
          HTTP 429, which eviction clients retry. An eviction that was not held gets a
          completed EvictionHold if it took a workload down or killed a job. Belay creates,
          updates and deletes EvictionHolds automatically.
        properties:
          spec:
            description: >-
              The held pod, the reason for the hold, and its deadline. Belay sets the spec
              when the hold starts. It is immutable.
            properties:
              deadline:
                description: |-
                  Time when the hold expires and the eviction is allowed, even if Belay is still waiting. If status.deadline is
                  set, that time applies instead. It can be earlier or later.
                format: date-time
                type: string
              evictor:
                description: >-
                  User name of the client that first requested the eviction. Unset if it is
                  unknown or no client requested one.
                nullable: true
                type: string
              gracePeriodSeconds:
                description: >-
                  Grace period in seconds that the first eviction request specified. Belay evicts
                  a detached pod with it.
                format: int64
                nullable: true
                type: integer
              nodeTaintedBy:
                description: |-
                  Eviction client whose taint the pod's node had when the hold started, such as Cluster Autoscaler. It identifies
                  the client if Belay does not recognize the user name.
                nullable: true
                type: string
              reason:
                description: |-
                  Why the pod is held. Handover: Belay is waiting for a replacement pod to become available. Busy: Belay is
                  waiting for the pod's job to finish, or for the other members of its StatefulSet. Retire: the pod is idle, and
                  Belay is deleting its owner so that the pod shuts down without accepting another job. Pinned: the pod can run only
                  on its node, and waits for the node's other pods.
                enum:
                - Handover
                - Busy
                - Retire
                - Pinned
                type: string
              requestedAt:
                description: Time when the hold started, usually when the eviction was first requested.
                format: date-time
                type: string
              trigger:
                default: Eviction
                description: |-
                  What started the hold. Eviction: a client called the Eviction API. Doom: Belay detected that the pod's node is
                  about to be removed. EvictionRequest: set only by Belay 0.8.0 and earlier, and treated as Eviction.
                enum:
                - Eviction
                - Doom
                - EvictionRequest
                type: string
              victim:
                description: The pod whose eviction is held. It is in the same namespace as the EvictionHold.
                properties:
                  name:
                    description: Name of the held pod.
                    type: string
                  node:
                    description: Name of the node that the held pod runs on.
                    nullable: true
                    type: string
                  templateHash:
                    description: Value of the held pod's pod-template-hash label, which identifies its revision.
                    nullable: true
                    type: string
                  uid:
                    description: UID of the held pod.
                    type: string
                required:
                - name
                - uid
                type: object
              workload:
                description: |-
                  The object that the held pod belongs to: its Deployment or Rollout, the owner that its busy rule reads, or
                  its controller. Unset if the pod has no such object.
                nullable: true
                properties:
                  group:
                    description: API group of the workload. Unset for the core group.
                    nullable: true
                    type: string
                  kind:
                    description: Kind of the workload, such as Deployment.
                    type: string
                  name:
                    description: Name of the workload.
                    type: string
                  uid:
                    description: UID of the workload.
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
            - message: the spec of an EvictionHold is immutable
              rule: self == oldSelf
          status:
            description: The progress of the hold and, after its release, the outcome.
            nullable: true
            properties:
              completedAt:
                description: |-
                  Time when the hold reached the Completed phase, usually because the pod no longer exists and its workload is
                  fully available again. Belay deletes the EvictionHold after evictionHold.historyTTL.
                format: date-time
                nullable: true
                type: string
              conditions:
                description: |-
                  Conditions of the hold. Each is present only while its status is True. Released: the pod can be evicted.
                  Waiting: the handover's hold continues, for the reason Progress, LastPod, Budget or Policy.
                  WriteRejected: the API server rejects Belay's write or the replacement pod. NodeRemovalCanceled: the
                  pod's node is no longer being removed, so a later removal can start another handover. RemovingEndpoint: Belay is
                  removing the replaced pod from its Services.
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
                description: |-
                  The deadline that applies instead of spec.deadline. It is earlier if the node will terminate at a fixed time
                  without waiting for its pods, such as after a spot interruption notice. It is later if the pod waited for its
                  turn in a Scale or Detach handover, because its timeout starts when the pod ahead of it is released.
                format: date-time
                nullable: true
                type: string
              fromRevision:
                description: >-
                  Revision of the Deployment immediately before Belay restarted it. Only set for
                  Restart handovers.
                format: int64
                nullable: true
                type: integer
              heldFor:
                description: Time from spec.requestedAt to status.releasedAt, such as 1m12s.
                nullable: true
                type: string
              lastRequestedAt:
                description: >-
                  Time of the most recent eviction request after spec.requestedAt. Updated at
                  most once per minute.
                format: date-time
                nullable: true
                type: string
              message:
                description: Human-readable explanation of what the hold is waiting for or how it ended.
                nullable: true
                type: string
              method:
                description: "Method that replaces the held pod: Restart, Scale or Detach. Only set for handovers."
                nullable: true
                type: string
              methodReason:
                description: |-
                  Why Belay uses that method. Specified: the policy or the annotation specifies it. With Auto, Preferred,
                  ReplicaCount, WriteRejected, or the reason that Restart or Scale is
                  unsupported, such as Paused.
                nullable: true
                type: string
              outcome:
                description: |-
                  How the hold ended. Unset until the hold is released. HandedOver: a replacement pod is available, or a rollout is
                  replacing the pod. NotNeeded: there was nothing left to wait for, for example because protection was disabled.
                  VictimGone: the pod or its workload was removed early. Expired: the deadline passed. Failed: waiting could
                  not help, because the replacement was rejected or unschedulable, or the rollout failed.
                  Reverted: another client reverted Belay's change twice. Abandoned: eviction requests stopped before the
                  new pod was available. JobEnded: the pod's job finished. Retired: the idle pod was removed through its owner.
                  MajorityKept: enough other members of the StatefulSet were available. EvictedLast: the pod can run only on its node,
                  and was evicted after the node's held pods. Unprotected: the eviction took a workload down or killed a job, for the
                  reason in status.reason.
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
                - MajorityKept
                - EvictedLast
                - Unprotected
                nullable: true
                type: string
              phase:
                description: |-
                  Current phase of the hold. Unset or Pending: the hold is recorded, but the controller has not processed it yet.
                  Active: the controller is waiting for the replacement pod, the job or the owner. Released: the pod can be evicted.
                  Completed: the pod no longer exists, or its drain is over.
                enum:
                - Pending
                - Active
                - Released
                - Completed
                nullable: true
                type: string
              reason:
                description: |-
                  CamelCase identifier for what the hold is waiting for. After the hold is released, it equals status.outcome,
                  or shows why the pod was not protected.
                nullable: true
                type: string
              releasedAt:
                description: Time when the hold was released and Belay started to allow the pod's eviction.
                format: date-time
                nullable: true
                type: string
              restartedAt:
                description: |-
                  Time when Belay started to replace the held pod: when it restarted the Deployment (Restart), added surge
                  replicas (Scale) or detached the pod (Detach).
                format: date-time
                nullable: true
                type: string
              revertedAt:
                description: |-
                  Time when Belay detected that another client, such as a GitOps tool, had reverted its change to the workload.
                  Belay retries once. A second revert releases the hold with the outcome Reverted.
                format: date-time
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: EvictionHold
        type: object
    selectableFields:
    - jsonPath: .spec.victim.name
    - jsonPath: .spec.victim.node
    - jsonPath: .status.phase
    - jsonPath: .status.outcome
    served: true
    storage: true
    subresources:
      status: {}
