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
        description: Which nodes could go now, what that would save, and why not the others.
        properties:
          status:
            description: The plan, and what is done about it.
            properties:
              command:
                description: The winner; left out where nothing can go.
                nullable: true
                properties:
                  decision:
                    description: "`Delete` or `Replace`."
                    type: string
                  lane:
                    description: The lane that found it.
                    type: string
                  moves:
                    description: Where their pods go.
                    items:
                      description: A pod that moves.
                      properties:
                        from:
                          description: Its node.
                          type: string
                        pod:
                          description: "`NAMESPACE/NAME`."
                          type: string
                        to:
                          description: The node that takes it, or `POOL (new 1)`.
                          type: string
                      required:
                      - from
                      - pod
                      - to
                      type: object
                    type: array
                  nodePools:
                    description: The pools of these nodes.
                    items:
                      type: string
                    type: array
                  nodes:
                    description: By name.
                    items:
                      type: string
                    type: array
                  replacement:
                    description: What replaces them.
                    nullable: true
                    properties:
                      capacityTypes:
                        description: As what it can be had.
                        items:
                          type: string
                        type: array
                      instanceTypes:
                        description: All types that would do, the cheapest first.
                        items:
                          type: string
                        type: array
                      nodePool:
                        description: Its pool.
                        type: string
                      zones:
                        description: Where it can be.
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
                    description: Left out where a price is not known.
                    nullable: true
                    type: string
                required:
                - decision
                - lane
                - moves
                - nodePools
                - nodes
                type: object
              diagnosis:
                description: What to change first if more should go.
                items:
                  type: string
                type: array
              excluded:
                description: Every node that is no candidate, with the first reason.
                items:
                  description: A node that is no candidate.
                  properties:
                    message:
                      description: The same in a sentence.
                      type: string
                    node:
                      description: Its name.
                      type: string
                    nodePool:
                      description: Its pool.
                      nullable: true
                      type: string
                    reason:
                      description: The first reason.
                      type: string
                  required:
                  - message
                  - node
                  - reason
                  type: object
                type: array
              execution:
                description: What is being carried out, and how to stop it.
                nullable: true
                properties:
                  message:
                    description: The same in a sentence.
                    type: string
                  nodeClaims:
                    default: []
                    description: The NodeClaims of these nodes, in the same order.
                    items:
                      description: The NodeClaim of a node that goes.
                      properties:
                        name:
                          description: Its name.
                          type: string
                        uid:
                          description: "Its UID: a successor of the same name is not deleted."
                          type: string
                      required:
                      - name
                      - uid
                      type: object
                    type: array
                  nodePools:
                    default: []
                    description: Their pools.
                    items:
                      type: string
                    type: array
                  nodes:
                    default: []
                    description: The nodes that go.
                    items:
                      type: string
                    type: array
                  replacement:
                    description: The node that comes.
                    nullable: true
                    properties:
                      nodeClaim:
                        description: The name of its NodeClaim.
                        type: string
                      nodePool:
                        description: Its pool.
                        type: string
                    required:
                    - nodeClaim
                    - nodePool
                    type: object
                  since:
                    description: When the step began.
                    format: date-time
                    type: string
                  step:
                    description: "How far it is: Tainting, Validating, Launching, Deleting or Withdrawing."
                    type: string
                  withdrawal:
                    description: Why the command is undone.
                    nullable: true
                    properties:
                      message:
                        description: In a sentence.
                        type: string
                      reason:
                        description: In a word.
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
                description: Every lane was searched to its end, and no budget cut it.
                type: boolean
              further:
                description: Commands that stay valid after it, in order.
                items:
                  description: Nodes that can go together.
                  properties:
                    decision:
                      description: "`Delete` or `Replace`."
                      type: string
                    lane:
                      description: The lane that found it.
                      type: string
                    moves:
                      description: Where their pods go.
                      items:
                        description: A pod that moves.
                        properties:
                          from:
                            description: Its node.
                            type: string
                          pod:
                            description: "`NAMESPACE/NAME`."
                            type: string
                          to:
                            description: The node that takes it, or `POOL (new 1)`.
                            type: string
                        required:
                        - from
                        - pod
                        - to
                        type: object
                      type: array
                    nodePools:
                      description: The pools of these nodes.
                      items:
                        type: string
                      type: array
                    nodes:
                      description: By name.
                      items:
                        type: string
                      type: array
                    replacement:
                      description: What replaces them.
                      nullable: true
                      properties:
                        capacityTypes:
                          description: As what it can be had.
                          items:
                            type: string
                          type: array
                        instanceTypes:
                          description: All types that would do, the cheapest first.
                          items:
                            type: string
                          type: array
                        nodePool:
                          description: Its pool.
                          type: string
                        zones:
                          description: Where it can be.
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
                      description: Left out where a price is not known.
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
                description: Pools of which nothing can go, for one pod or one budget.
                items:
                  description: The one pod or budget for which nothing of a pool can go.
                  properties:
                    by:
                      description: What keeps it, such as `the pod ci/build-7`.
                      type: string
                    message:
                      description: How.
                      type: string
                    nodePool:
                      description: The pool.
                      type: string
                  required:
                  - by
                  - message
                  - nodePool
                  type: object
                type: array
              lanes:
                description: What was searched.
                items:
                  description: A lane.
                  properties:
                    budget:
                      description: How many of them the budgets let go together.
                      nullable: true
                      properties:
                        because:
                          description: The arithmetic.
                          type: string
                        left:
                          description: So many.
                          format: int64
                          minimum: 0.0
                          type: integer
                      required:
                      - because
                      - left
                      type: object
                    candidates:
                      description: How many nodes may go at all.
                      format: int64
                      minimum: 0.0
                      type: integer
                    name:
                      description: Such as `NodePool/general`.
                      type: string
                    obstacles:
                      description: What made sets fail, the smallest sets first.
                      items:
                        description: What made a set fail.
                        properties:
                          message:
                            description: The same in a sentence.
                            type: string
                          nodes:
                            description: The set.
                            items:
                              type: string
                            type: array
                          pod:
                            description: The first pod that had no place; left out where all had one.
                            nullable: true
                            type: string
                          reason:
                            description: Why.
                            type: string
                        required:
                        - message
                        - nodes
                        - reason
                        type: object
                      type: array
                    obstaclesLeftOut:
                      description: How many more there were, of which nothing is told.
                      format: int64
                      minimum: 0.0
                      type: integer
                    result:
                      description: What came of it.
                      enum:
                      - Found
                      - NothingFound
                      - Unfinished
                      - TooFewCandidates
                      - NoBudget
                      - NotVisited
                      type: string
                    searchedToEnd:
                      description: No set was left when time was up.
                      type: boolean
                    sets:
                      description: How many sets were simulated.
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
                description: >-
                  How many entries are left out so that the object stays small; `belay plan -o
                  json` has all.
                nullable: true
                properties:
                  diagnosis:
                    description: Of `diagnosis`.
                    format: int64
                    minimum: 0.0
                    type: integer
                  excluded:
                    description: Of `excluded`.
                    format: int64
                    minimum: 0.0
                    type: integer
                  further:
                    description: Of `further`.
                    format: int64
                    minimum: 0.0
                    type: integer
                  instanceTypes:
                    description: Of the `instanceTypes` of their replacements.
                    format: int64
                    minimum: 0.0
                    type: integer
                  keptBy:
                    description: Of `keptBy`.
                    format: int64
                    minimum: 0.0
                    type: integer
                  lanes:
                    description: Of `lanes`.
                    format: int64
                    minimum: 0.0
                    type: integer
                  moves:
                    description: Of the `moves` of the commands that are there.
                    format: int64
                    minimum: 0.0
                    type: integer
                  nodes:
                    description: Of the `nodes` of the commands that are there.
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
              plannedFor:
                description: The moment for which it was made.
                type: string
              refused:
                description: Pools that are named for Execute and do not allow it.
                items:
                  description: A pool that is named for Execute and does not allow it.
                  properties:
                    message:
                      description: Why, with the line of YAML that would allow it.
                      type: string
                    nodePool:
                      description: The pool.
                      type: string
                  required:
                  - message
                  - nodePool
                  type: object
                type: array
              total:
                description: The winner and the further commands together.
                properties:
                  nodes:
                    description: So many nodes.
                    format: int64
                    minimum: 0.0
                    type: integer
                  savingsPerHour:
                    description: Left out where a price is not known.
                    nullable: true
                    type: string
                required:
                - nodes
                type: object
              unread:
                description: Kinds that the answer hangs on and of which nothing was read.
                items:
                  description: A kind that was not read.
                  properties:
                    kind:
                      description: The kind.
                      type: string
                    message:
                      description: What cannot be told without it.
                      type: string
                  required:
                  - kind
                  - message
                  type: object
                type: array
            type: object
        type: object
    served: true
    storage: true
    subresources:
      status: {}
