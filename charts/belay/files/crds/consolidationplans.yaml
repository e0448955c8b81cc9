apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: consolidationplans.belay.dev
spec:
  group: belay.dev
  names:
    categories:
    - belay
    kind: ConsolidationPlan
    plural: consolidationplans
    singular: consolidationplan
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.command.decision
      name: Decision
      type: string
    - jsonPath: .status.total.nodes
      name: Nodes
      type: integer
    - jsonPath: .status.total.savingsPerHour
      name: Savings/h
      type: string
    - jsonPath: .status.plannedFor
      name: Planned
      type: date
    - jsonPath: .status.execution.step
      name: Step
      type: string
    - jsonPath: .status.execution.since
      name: Since
      type: date
    - jsonPath: .status.target.nodes.now
      name: Workers
      priority: 1
      type: integer
    - jsonPath: .status.target.nodes.after
      name: Target-Workers
      priority: 1
      type: integer
    - jsonPath: .status.target.costPerHour.now
      name: Cost/h
      priority: 1
      type: string
    - jsonPath: .status.target.costPerHour.after
      name: Target-Cost/h
      priority: 1
      type: string
    - jsonPath: .status.command.lane
      name: Lane
      priority: 1
      type: string
    - jsonPath: .status.exhausted
      name: Exhausted
      priority: 1
      type: boolean
    - jsonPath: .status.execution.message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          ConsolidationPlan reports which nodes can be removed, how much that would save,
          and what blocks the other nodes. Belay maintains a single ConsolidationPlan
          named cluster when consolidation.mode is Advise or Execute. It has a status but no
          spec.
        properties:
          status:
            description: >-
              The most recent consolidation plan and, in Execute mode, the progress of the
              command being executed.
            properties:
              blockers:
                description: What blocks further savings, most expensive first.
                items:
                  description: Something that a user could change to save more.
                  properties:
                    costPerHour:
                      description: Hourly cost of those nodes, as a decimal number.
                      type: string
                    fix:
                      description: Change that removes the blocker.
                      type: string
                    message:
                      description: Human-readable root cause.
                      type: string
                    nodes:
                      description: Sorted names of the nodes that it blocks.
                      items:
                        type: string
                      type: array
                    reason:
                      description: Machine-readable reason, such as `PodDisruptionBudget`.
                      type: string
                    savingsPerHour:
                      description: |-
                        Estimated further hourly savings if those nodes could be removed, as a decimal number. Only computed for the ten
                        most expensive blockers, and omitted if no savings were found.
                      nullable: true
                      type: string
                  required:
                  - costPerHour
                  - fix
                  - message
                  - nodes
                  - reason
                  type: object
                type: array
              command:
                description: "Best consolidation command: nodes to remove, with at most one replacement node. Omitted if no node can be removed."
                nullable: true
                properties:
                  decision:
                    description: "`Delete` if the nodes are removed without a replacement, or `Replace` if a new node is launched first."
                    type: string
                  lane:
                    description: Name of the lane (group of candidate nodes) in which the command was found.
                    type: string
                  moves:
                    description: Pods on the removed nodes, and where the simulation placed them.
                    items:
                      description: A pod that has to move to another node.
                      properties:
                        from:
                          description: Node that the pod currently runs on.
                          type: string
                        pod:
                          description: Pod, as `NAMESPACE/NAME`.
                          type: string
                        to:
                          description: >-
                            Node on which the simulation placed the pod. The replacement node is written as
                            `POOL (new 1)`.
                          type: string
                      required:
                      - from
                      - pod
                      - to
                      type: object
                    type: array
                  nodePools:
                    description: NodePools or node groups of the nodes to remove.
                    items:
                      type: string
                    type: array
                  nodes:
                    description: Sorted names of the nodes to remove.
                    items:
                      type: string
                    type: array
                  replacement:
                    description: Node to launch as a replacement. Omitted if the pods fit on existing nodes.
                    nullable: true
                    properties:
                      capacityTypes:
                        description: Capacity types the replacement node can use, such as `spot` or `on-demand`.
                        items:
                          type: string
                        type: array
                      instanceTypes:
                        description: Instance types the replacement node can use, cheapest first.
                        items:
                          type: string
                        type: array
                      nodePool:
                        description: Pool in which the replacement node is launched.
                        type: string
                      zones:
                        description: Zones in which the replacement node can be launched.
                        items:
                          type: string
                        type: array
                    required:
                    - capacityTypes
                    - instanceTypes
                    - nodePool
                    - zones
                    type: object
                  savingsPerHour:
                    description: >-
                      Hourly savings, as a decimal number in the currency of the prices. Omitted if a
                      price is unknown.
                    nullable: true
                    type: string
                required:
                - decision
                - lane
                - moves
                - nodePools
                - nodes
                type: object
              concurrentExecutions:
                description: >-
                  Further consolidation commands that Belay is executing in other NodePools, if
                  consolidation.maxConcurrent is above 1.
                items:
                  description: |-
                    A consolidation command that Belay is executing. To cancel the command before the Deleting step, annotate one of its
                    nodes with karpenter.sh/do-not-disrupt=true.
                  properties:
                    evictingSince:
                      description: >-
                        Time when Belay started to evict the pods. Unset before that, and if Karpenter
                        evicts the pods.
                      format: date-time
                      nullable: true
                      type: string
                    message:
                      description: Human-readable description of the current step.
                      type: string
                    moves:
                      description: >-
                        Planned destinations of the pods. A very large command lists only its first
                        pods.
                      items:
                        description: The planned destination of a pod.
                        properties:
                          pod:
                            description: Namespace and name of the pod, separated by a slash.
                            type: string
                          to:
                            description: >-
                              Name of the destination node. Before the Evicting step, it can be the name of a
                              replacement NodeClaim.
                            type: string
                          workload:
                            description: >-
                              Kind and name of the workload whose new pods Belay steers or waits for. Unset
                              if the pod has no controller.
                            type: string
                        required:
                        - pod
                        - to
                        type: object
                      type: array
                    nodeClaims:
                      default: []
                      description: NodeClaims of the nodes that the command removes, in the same order as `nodes`.
                      items:
                        description: The NodeClaim of a node that the command removes.
                        properties:
                          name:
                            description: Name of the NodeClaim.
                            type: string
                          uid:
                            description: >-
                              UID of the NodeClaim. Belay does not delete a NodeClaim that has the same name
                              but a different UID.
                            type: string
                        required:
                        - name
                        - uid
                        type: object
                      type: array
                    nodePools:
                      default: []
                      description: Names of the NodePools of the nodes that the command removes.
                      items:
                        type: string
                      type: array
                    nodes:
                      default: []
                      description: Names of the nodes that the command removes.
                      items:
                        type: string
                      type: array
                    replacement:
                      description: >-
                        The only replacement of a command that was stored without `replacements`. Belay
                        reads it, but does not set it.
                      nullable: true
                      properties:
                        nodeClaim:
                          description: Name of the replacement node's NodeClaim.
                          type: string
                        nodePool:
                          description: Name of the replacement node's NodePool.
                          type: string
                      required:
                      - nodeClaim
                      - nodePool
                      type: object
                    replacements:
                      description: The nodes that Belay launches to replace the removed nodes.
                      items:
                        description: A node that Belay launches to replace the removed nodes.
                        properties:
                          nodeClaim:
                            description: Name of the replacement node's NodeClaim.
                            type: string
                          nodePool:
                            description: Name of the replacement node's NodePool.
                            type: string
                          template:
                            description: >-
                              Fields that Belay adds to the NodePool's template. Only set until the NodeClaim
                              is created.
                            nullable: true
                            properties:
                              annotations:
                                additionalProperties:
                                  type: string
                                default: {}
                                description: Additional annotations of the NodeClaim.
                                type: object
                              labels:
                                additionalProperties:
                                  type: string
                                default: {}
                                description: Additional labels of the NodeClaim.
                                type: object
                              requests:
                                additionalProperties:
                                  type: string
                                default: {}
                                description: The NodeClaim's spec.resources.requests.
                                type: object
                              requirements:
                                description: The NodeClaim's spec.requirements.
                                items:
                                  description: A requirement for a label of the node, as in a NodeClaim.
                                  properties:
                                    key:
                                      description: Label key.
                                      type: string
                                    minValues:
                                      description: Minimum number of distinct values among the instance types.
                                      format: int64
                                      nullable: true
                                      type: integer
                                    operator:
                                      description: Operator, such as In or NotIn.
                                      type: string
                                    values:
                                      description: Values that the operator applies to.
                                      items:
                                        type: string
                                      nullable: true
                                      type: array
                                  required:
                                  - key
                                  - operator
                                  type: object
                                type: array
                            required:
                            - requirements
                            type: object
                        required:
                        - nodeClaim
                        - nodePool
                        type: object
                      type: array
                    savingsPerHour:
                      description: >-
                        Savings per hour with the nodes that were launched. Unset before the final
                        validation, and if a price is unknown.
                      nullable: true
                      type: string
                    since:
                      description: Time when the current step started.
                      format: date-time
                      type: string
                    step:
                      description: |-
                        Current step of the command. Tainting: Belay is tainting the nodes. Validating: Belay is about to recheck a
                        command that needs no replacement node. Launching: Belay is waiting for the replacement nodes. Evicting: Belay
                        is evicting the pods. Deleting: Belay is deleting the NodeClaims, and Karpenter drains the nodes. Withdrawing:
                        Belay is undoing the command.
                      type: string
                    withdrawal:
                      description: Why Belay is undoing the command. Unset unless the command is being withdrawn.
                      nullable: true
                      properties:
                        message:
                          description: Human-readable explanation of why the command is being undone.
                          type: string
                        reason:
                          description: >-
                            CamelCase identifier for why the command is being undone, such as NoBudget,
                            ReplacementFailed or TimedOut.
                          type: string
                      required:
                      - message
                      - reason
                      type: object
                  required:
                  - message
                  - since
                  - step
                  type: object
                type: array
              diagnosis:
                description: >-
                  Warnings about the plan, and suggested changes that would allow more nodes to
                  be removed.
                items:
                  type: string
                type: array
              excluded:
                description: Nodes that are not candidates for removal, each with the first reason found.
                items:
                  description: A node that is not a candidate for removal.
                  properties:
                    message:
                      description: Human-readable explanation of the reason.
                      type: string
                    node:
                      description: Name of the node.
                      type: string
                    nodePool:
                      description: NodePool or node group of the node. Omitted if it has none.
                      nullable: true
                      type: string
                    reason:
                      description: First reason found for excluding the node, such as `DoNotDisrupt`.
                      type: string
                  required:
                  - message
                  - node
                  - reason
                  type: object
                type: array
              execution:
                description: |-
                  The consolidation command that Belay is executing. Unset if none is in progress. To cancel the command before the
                  Deleting step, annotate one of its nodes with karpenter.sh/do-not-disrupt=true.
                nullable: true
                properties:
                  evictingSince:
                    description: >-
                      Time when Belay started to evict the pods. Unset before that, and if Karpenter
                      evicts the pods.
                    format: date-time
                    nullable: true
                    type: string
                  message:
                    description: Human-readable description of the current step.
                    type: string
                  moves:
                    description: >-
                      Planned destinations of the pods. A very large command lists only its first
                      pods.
                    items:
                      description: The planned destination of a pod.
                      properties:
                        pod:
                          description: Namespace and name of the pod, separated by a slash.
                          type: string
                        to:
                          description: >-
                            Name of the destination node. Before the Evicting step, it can be the name of a
                            replacement NodeClaim.
                          type: string
                        workload:
                          description: >-
                            Kind and name of the workload whose new pods Belay steers or waits for. Unset
                            if the pod has no controller.
                          type: string
                      required:
                      - pod
                      - to
                      type: object
                    type: array
                  nodeClaims:
                    default: []
                    description: NodeClaims of the nodes that the command removes, in the same order as `nodes`.
                    items:
                      description: The NodeClaim of a node that the command removes.
                      properties:
                        name:
                          description: Name of the NodeClaim.
                          type: string
                        uid:
                          description: >-
                            UID of the NodeClaim. Belay does not delete a NodeClaim that has the same name
                            but a different UID.
                          type: string
                      required:
                      - name
                      - uid
                      type: object
                    type: array
                  nodePools:
                    default: []
                    description: Names of the NodePools of the nodes that the command removes.
                    items:
                      type: string
                    type: array
                  nodes:
                    default: []
                    description: Names of the nodes that the command removes.
                    items:
                      type: string
                    type: array
                  replacement:
                    description: >-
                      The only replacement of a command that was stored without `replacements`. Belay
                      reads it, but does not set it.
                    nullable: true
                    properties:
                      nodeClaim:
                        description: Name of the replacement node's NodeClaim.
                        type: string
                      nodePool:
                        description: Name of the replacement node's NodePool.
                        type: string
                    required:
                    - nodeClaim
                    - nodePool
                    type: object
                  replacements:
                    description: The nodes that Belay launches to replace the removed nodes.
                    items:
                      description: A node that Belay launches to replace the removed nodes.
                      properties:
                        nodeClaim:
                          description: Name of the replacement node's NodeClaim.
                          type: string
                        nodePool:
                          description: Name of the replacement node's NodePool.
                          type: string
                        template:
                          description: >-
                            Fields that Belay adds to the NodePool's template. Only set until the NodeClaim
                            is created.
                          nullable: true
                          properties:
                            annotations:
                              additionalProperties:
                                type: string
                              default: {}
                              description: Additional annotations of the NodeClaim.
                              type: object
                            labels:
                              additionalProperties:
                                type: string
                              default: {}
                              description: Additional labels of the NodeClaim.
                              type: object
                            requests:
                              additionalProperties:
                                type: string
                              default: {}
                              description: The NodeClaim's spec.resources.requests.
                              type: object
                            requirements:
                              description: The NodeClaim's spec.requirements.
                              items:
                                description: A requirement for a label of the node, as in a NodeClaim.
                                properties:
                                  key:
                                    description: Label key.
                                    type: string
                                  minValues:
                                    description: Minimum number of distinct values among the instance types.
                                    format: int64
                                    nullable: true
                                    type: integer
                                  operator:
                                    description: Operator, such as In or NotIn.
                                    type: string
                                  values:
                                    description: Values that the operator applies to.
                                    items:
                                      type: string
                                    nullable: true
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                          required:
                          - requirements
                          type: object
                      required:
                      - nodeClaim
                      - nodePool
                      type: object
                    type: array
                  savingsPerHour:
                    description: >-
                      Savings per hour with the nodes that were launched. Unset before the final
                      validation, and if a price is unknown.
                    nullable: true
                    type: string
                  since:
                    description: Time when the current step started.
                    format: date-time
                    type: string
                  step:
                    description: |-
                      Current step of the command. Tainting: Belay is tainting the nodes. Validating: Belay is about to recheck a
                      command that needs no replacement node. Launching: Belay is waiting for the replacement nodes. Evicting: Belay
                      is evicting the pods. Deleting: Belay is deleting the NodeClaims, and Karpenter drains the nodes. Withdrawing:
                      Belay is undoing the command.
                    type: string
                  withdrawal:
                    description: Why Belay is undoing the command. Unset unless the command is being withdrawn.
                    nullable: true
                    properties:
                      message:
                        description: Human-readable explanation of why the command is being undone.
                        type: string
                      reason:
                        description: >-
                          CamelCase identifier for why the command is being undone, such as NoBudget,
                          ReplacementFailed or TimedOut.
                        type: string
                    required:
                    - message
                    - reason
                    type: object
                required:
                - message
                - since
                - step
                type: object
              exhausted:
                description: Whether the search finished in every lane and no disruption budget limited it.
                type: boolean
              further:
                description: >-
                  Additional consolidation commands that remain valid after `command`, in
                  execution order.
                items:
                  description: A set of nodes that can be removed together, with at most one replacement node.
                  properties:
                    decision:
                      description: "`Delete` if the nodes are removed without a replacement, or `Replace` if a new node is launched first."
                      type: string
                    lane:
                      description: Name of the lane (group of candidate nodes) in which the command was found.
                      type: string
                    moves:
                      description: Pods on the removed nodes, and where the simulation placed them.
                      items:
                        description: A pod that has to move to another node.
                        properties:
                          from:
                            description: Node that the pod currently runs on.
                            type: string
                          pod:
                            description: Pod, as `NAMESPACE/NAME`.
                            type: string
                          to:
                            description: >-
                              Node on which the simulation placed the pod. The replacement node is written as
                              `POOL (new 1)`.
                            type: string
                        required:
                        - from
                        - pod
                        - to
                        type: object
                      type: array
                    nodePools:
                      description: NodePools or node groups of the nodes to remove.
                      items:
                        type: string
                      type: array
                    nodes:
                      description: Sorted names of the nodes to remove.
                      items:
                        type: string
                      type: array
                    replacement:
                      description: Node to launch as a replacement. Omitted if the pods fit on existing nodes.
                      nullable: true
                      properties:
                        capacityTypes:
                          description: Capacity types the replacement node can use, such as `spot` or `on-demand`.
                          items:
                            type: string
                          type: array
                        instanceTypes:
                          description: Instance types the replacement node can use, cheapest first.
                          items:
                            type: string
                          type: array
                        nodePool:
                          description: Pool in which the replacement node is launched.
                          type: string
                        zones:
                          description: Zones in which the replacement node can be launched.
                          items:
                            type: string
                          type: array
                      required:
                      - capacityTypes
                      - instanceTypes
                      - nodePool
                      - zones
                      type: object
                    savingsPerHour:
                      description: >-
                        Hourly savings, as a decimal number in the currency of the prices. Omitted if a
                        price is unknown.
                      nullable: true
                      type: string
                  required:
                  - decision
                  - lane
                  - moves
                  - nodePools
                  - nodes
                  type: object
                type: array
              keptBy:
                description: Pools in which no node can be removed because of a single pod or budget.
                items:
                  description: A single pod, annotation or budget that blocks all node removals in a pool.
                  properties:
                    by:
                      description: Object that blocks the removals, such as `the pod ci/build-7`.
                      type: string
                    message:
                      description: Human-readable explanation of how the object blocks the removals.
                      type: string
                    nodePool:
                      description: Name of the NodePool or node group.
                      type: string
                  required:
                  - by
                  - message
                  - nodePool
                  type: object
                type: array
              lanes:
                description: >-
                  Search results for each lane. A lane is a group of candidate nodes that is
                  searched separately.
                items:
                  description: >-
                    Search result for one lane, which is a group of candidate nodes that is
                    searched separately.
                  properties:
                    budget:
                      description: >-
                        Limit that the disruption budgets set for the lane. Omitted if no budget
                        applies.
                      nullable: true
                      properties:
                        because:
                          description: Human-readable explanation of how the limit was computed.
                          type: string
                        left:
                          description: >-
                            Number of candidate nodes that the disruption budgets allow to be removed
                            together.
                          format: int64
                          minimum: 0.0
                          type: integer
                      required:
                      - because
                      - left
                      type: object
                    candidates:
                      description: Number of nodes in the lane that are candidates for removal.
                      format: int64
                      minimum: 0.0
                      type: integer
                    name:
                      description: Name of the lane, such as `Cluster` or `NodePool/general`.
                      type: string
                    obstacles:
                      description: Reasons why sets of nodes cannot be removed, smallest sets first.
                      items:
                        description: Reason why a set of nodes cannot be removed.
                        properties:
                          message:
                            description: Human-readable explanation of the reason.
                            type: string
                          nodes:
                            description: Names of the nodes whose removal was simulated.
                            items:
                              type: string
                            type: array
                          pod:
                            description: >-
                              First pod that could not be rescheduled, as `NAMESPACE/NAME`. Omitted if no
                              single pod is the cause.
                            nullable: true
                            type: string
                          reason:
                            description: Machine-readable reason, such as `Resources` or `NotCheaper`.
                            type: string
                        required:
                        - message
                        - nodes
                        - reason
                        type: object
                      type: array
                    obstaclesLeftOut:
                      description: Number of additional obstacles that are not listed.
                      format: int64
                      minimum: 0.0
                      type: integer
                    result:
                      description: Outcome of the search in this lane.
                      enum:
                      - Found
                      - NothingFound
                      - Unfinished
                      - TooFewCandidates
                      - NoBudget
                      - NotVisited
                      type: string
                    searchedToEnd:
                      description: Whether the search of this lane finished within the time limit.
                      type: boolean
                    sets:
                      description: Number of node sets whose removal was simulated.
                      format: int64
                      minimum: 0.0
                      type: integer
                  required:
                  - candidates
                  - name
                  - obstacles
                  - obstaclesLeftOut
                  - result
                  - searchedToEnd
                  - sets
                  type: object
                type: array
              leftOut:
                description: |-
                  Number of entries omitted from each list to limit the size of this object. Unset if nothing was omitted. Run
                  `belay plan -o json` for the full plan.
                nullable: true
                properties:
                  blockerNodes:
                    description: Number of entries omitted from `nodes`, summed over the listed blockers.
                    format: int64
                    minimum: 0.0
                    type: integer
                  blockers:
                    description: Number of entries omitted from `status.blockers`.
                    format: int64
                    minimum: 0.0
                    type: integer
                  diagnosis:
                    description: Number of entries omitted from `status.diagnosis`.
                    format: int64
                    minimum: 0.0
                    type: integer
                  excluded:
                    description: Number of entries omitted from `status.excluded`.
                    format: int64
                    minimum: 0.0
                    type: integer
                  further:
                    description: Number of commands omitted from `status.further`.
                    format: int64
                    minimum: 0.0
                    type: integer
                  instanceTypes:
                    description: >-
                      Number of entries omitted from `instanceTypes`, summed over the replacement
                      nodes of the listed commands.
                    format: int64
                    minimum: 0.0
                    type: integer
                  keptBy:
                    description: Number of entries omitted from `status.keptBy`.
                    format: int64
                    minimum: 0.0
                    type: integer
                  lanes:
                    description: Number of entries omitted from `status.lanes`.
                    format: int64
                    minimum: 0.0
                    type: integer
                  moves:
                    description: Number of entries omitted from `moves`, summed over the listed commands.
                    format: int64
                    minimum: 0.0
                    type: integer
                  nodes:
                    description: Number of entries omitted from `nodes`, summed over the listed commands.
                    format: int64
                    minimum: 0.0
                    type: integer
                  stepMoves:
                    description: Number of entries omitted from `moves`, summed over the listed steps.
                    format: int64
                    minimum: 0.0
                    type: integer
                  stepNewNodes:
                    description: Number of entries omitted from `newNodes`, summed over the listed steps.
                    format: int64
                    minimum: 0.0
                    type: integer
                  stepNodes:
                    description: Number of entries omitted from `nodes`, summed over the listed steps.
                    format: int64
                    minimum: 0.0
                    type: integer
                  steps:
                    description: Number of steps omitted from the end of `status.target.steps`.
                    format: int64
                    minimum: 0.0
                    type: integer
                  verdicts:
                    description: Number of node verdicts omitted from `status.nodes`.
                    format: int64
                    minimum: 0.0
                    type: integer
                  warnings:
                    description: Number of entries omitted from `status.warnings`.
                    format: int64
                    minimum: 0.0
                    type: integer
                required:
                - diagnosis
                - excluded
                - further
                - instanceTypes
                - keptBy
                - lanes
                - moves
                - nodes
                type: object
              nodes:
                description: Verdict for each node, sorted by name.
                items:
                  description: Result of the plan for one node.
                  properties:
                    autoscaler:
                      description: >-
                        What the cluster's own autoscaler will do with the node. Omitted if no
                        autoscaler manages it.
                      nullable: true
                      properties:
                        fix:
                          description: Change after which the autoscaler's reason no longer applies.
                          nullable: true
                          type: string
                        message:
                          description: Human-readable explanation.
                          type: string
                        name:
                          description: "`ClusterAutoscaler` or `Karpenter`."
                          type: string
                        reason:
                          description: >-
                            Machine-readable reason why the autoscaler keeps the node, such as
                            `NotUnderutilized`.
                          nullable: true
                          type: string
                        removes:
                          description: Whether the autoscaler will remove the node if nothing changes.
                          type: boolean
                      required:
                      - message
                      - name
                      - removes
                      type: object
                    message:
                      description: Why the node is kept or ignored, or what its removal must wait for.
                      nullable: true
                      type: string
                    name:
                      description: Name of the node.
                      type: string
                    nodePool:
                      description: NodePool or node group of the node. Omitted if it has none.
                      nullable: true
                      type: string
                    pricePerHour:
                      description: Hourly price, as a decimal number. Omitted for an ignored node.
                      nullable: true
                      type: string
                    priceSource:
                      description: Origin of a node's price.
                      enum:
                      - File
                      - KarpenterMetrics
                      - NodeLabel
                      - ListPrice
                      - Estimate
                      nullable: true
                      type: string
                    reason:
                      description: Machine-readable reason why the node is kept.
                      nullable: true
                      type: string
                    verdict:
                      description: Whether a step removes the node.
                      enum:
                      - Remove
                      - Keep
                      - Ignored
                      type: string
                  required:
                  - name
                  - verdict
                  type: object
                type: array
              plannedFor:
                description: Time for which the plan was computed.
                type: string
              prices:
                description: Currency and origin of the prices.
                properties:
                  currency:
                    description: Currency of all prices. Prices from a file are assumed to be in `USD`.
                    type: string
                  message:
                    description: Human-readable description of the origins.
                    type: string
                  sources:
                    description: Origins of the nodes' prices.
                    items:
                      description: Origin of a node's price.
                      enum:
                      - File
                      - KarpenterMetrics
                      - NodeLabel
                      - ListPrice
                      - Estimate
                      type: string
                    type: array
                required:
                - currency
                - message
                - sources
                type: object
              refused:
                description: |-
                  NodePools that are listed in consolidation.executeNodePools but in which Belay cannot remove nodes, because of
                  their configuration or because Belay cannot read a required object. Also lists NodePools in which Belay removes
                  nodes but cannot launch replacements.
                items:
                  description: |-
                    A NodePool that is listed in consolidation.executeNodePools but whose configuration does not allow Belay to remove
                    or replace nodes.
                  properties:
                    message:
                      description: >-
                        Why Belay does not remove or replace nodes in this NodePool, and the YAML to
                        add to the NodePool to allow it.
                      type: string
                    nodePool:
                      description: Name of the NodePool.
                      type: string
                  required:
                  - message
                  - nodePool
                  type: object
                type: array
              target:
                description: >-
                  Cheapest cluster that the search found for the current pods, and the steps that
                  lead to it.
                properties:
                  costPerHour:
                    description: Hourly cost of the worker nodes, as a decimal number.
                    properties:
                      after:
                        description: Value after the last step.
                        type: string
                      now:
                        description: Current value.
                        type: string
                    required:
                    - after
                    - now
                    type: object
                  lowerBoundPerHour:
                    description: |-
                      Hourly cost that no cluster of the known instance types is below, as a decimal number. It includes the nodes
                      that are blocked or not selected. It ignores disruption budgets, placement rules and that pods cannot be divided.
                      Omitted if the input cannot be planned.
                    nullable: true
                    type: string
                  nodes:
                    description: Number of worker nodes. Nodes with the verdict `Ignored` are not counted.
                    properties:
                      after:
                        description: Value after the last step.
                        format: int64
                        minimum: 0.0
                        type: integer
                      now:
                        description: Current value.
                        format: int64
                        minimum: 0.0
                        type: integer
                    required:
                    - after
                    - now
                    type: object
                  podMoves:
                    description: Number of pod evictions in all steps.
                    format: int64
                    minimum: 0.0
                    type: integer
                  steps:
                    description: >-
                      Steps in execution order. Each is valid after the earlier ones, and fits within
                      the disruption budgets.
                    items:
                      description: Nodes to remove together, and the nodes to launch first.
                      properties:
                        moves:
                          description: >-
                            Pods on the removed nodes, except DaemonSet, static and finished pods, and
                            where the simulation placed them.
                          items:
                            description: A pod that has to move to another node.
                            properties:
                              from:
                                description: Node that the pod currently runs on.
                                type: string
                              pod:
                                description: Pod, as `NAMESPACE/NAME`.
                                type: string
                              to:
                                description: >-
                                  Node on which the simulation placed the pod. The replacement node is written as
                                  `POOL (new 1)`.
                                type: string
                            required:
                            - from
                            - pod
                            - to
                            type: object
                          type: array
                        newNodes:
                          description: Nodes to launch before the pods are evicted.
                          items:
                            description: A node that a step launches.
                            properties:
                              capacityTypes:
                                description: Capacity types the node can use, such as `spot` or `on-demand`.
                                items:
                                  type: string
                                type: array
                              instanceTypes:
                                description: Instance types the node can use, cheapest first.
                                items:
                                  type: string
                                type: array
                              name:
                                description: Name that is unique in the plan, such as `general (new 1)`.
                                type: string
                              nodePool:
                                description: NodePool in which the node is launched.
                                type: string
                              zones:
                                description: Zones in which the node can be launched.
                                items:
                                  type: string
                                type: array
                            required:
                            - capacityTypes
                            - instanceTypes
                            - name
                            - nodePool
                            - zones
                            type: object
                          type: array
                        nodes:
                          description: >-
                            Sorted names of the nodes to remove. They can include new nodes of earlier
                            steps.
                          items:
                            type: string
                          type: array
                        savingsPerHour:
                          description: Hourly savings, at the price of the first instance type of each new node.
                          type: string
                      required:
                      - moves
                      - newNodes
                      - nodes
                      - savingsPerHour
                      type: object
                    type: array
                required:
                - costPerHour
                - nodes
                - podMoves
                - steps
                type: object
              total:
                description: Totals across `command` and all commands in `further`.
                properties:
                  nodes:
                    description: Number of nodes that the plan's commands would remove.
                    format: int64
                    minimum: 0.0
                    type: integer
                  savingsPerHour:
                    description: >-
                      Estimated savings per hour if all of the plan's commands were executed. Unset
                      if a required price is unknown.
                    nullable: true
                    type: string
                required:
                - nodes
                type: object
              unread:
                description: Kinds that affect the plan but were not read.
                items:
                  description: A kind of object that is missing from the input.
                  properties:
                    kind:
                      description: Name of the missing kind, such as `StorageClass`.
                      type: string
                    message:
                      description: Effect of the missing kind on the result.
                      type: string
                  required:
                  - kind
                  - message
                  type: object
                type: array
              warnings:
                description: Facts that make the result less certain, most serious first.
                items:
                  description: Something that makes the result less certain.
                  properties:
                    message:
                      description: Human-readable explanation.
                      type: string
                    objects:
                      description: |-
                        Up to 20 of the affected nodes, pods, pools, instance types or files. `belay plan` lists all workloads
                        that lose redundancy.
                      items:
                        type: string
                      type: array
                    reason:
                      description: Machine-readable reason, such as `PartialInput`.
                      enum:
                      - PartialInput
                      - UnreadableObject
                      - KindNotCounted
                      - UnknownField
                      - SchedulerDisagrees
                      - OtherScheduler
                      - StorageCapacity
                      - NoRequests
                      - UnmanagedPods
                      - InterruptedTasks
                      - PodsMayNotReturn
                      - NodeNotReady
                      - LostRedundancy
                      - ReducedRedundancy
                      - UnusedSetting
                      - NotYet
                      - NoActiveBudget
                      - SearchTimedOut
                      - GroupLimitUnknown
                      - AssumedSetting
                      - EstimatedAllocatable
                      - EstimatedPrices
                      - StuckAttachment
                      - ExtraNode
                      - ApplicationDown
                      type: string
                  required:
                  - message
                  - objects
                  - reason
                  type: object
                type: array
            type: object
        type: object
    served: true
    storage: true
    subresources:
      status: {}
