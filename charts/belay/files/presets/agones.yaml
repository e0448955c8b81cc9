# Agones game servers (agones.dev/v1). A server with players is protected; a waiting server can be evicted.
#
# Sources (googleforgames/agones 1.56):
# - Pod label and owner: pkg/apis/agones/v1/gameserver.go, podObjectMeta. The pod and GameServer have the same name.
# - States: the same file, GameServerState, IsDeletable (false for Allocated and Reserved), TerminalGameServerStates.
# - Hints that Agones sets at pod creation: pkg/cloudproduct/eviction/eviction.go, SetEviction, and gke/gke.go.
#
# Agones sets `cluster-autoscaler.kubernetes.io/safe-to-evict` once, at pod creation, from the server's `eviction.safe`.
# Belay never changes that value, so this preset disables the Cluster Autoscaler hint. (Agones omits the annotation on
# GKE Autopilot without extended run time, where "false" is rejected.) Belay's other hints and its holds make Karpenter,
# the descheduler, kured and drains respect the server's state. The effect of each `eviction.safe` value:
# - `OnUpgrade` (recommended): Cluster Autoscaler skips the node, and drains are held while the server has players.
# - `Always`: Cluster Autoscaler treats every server as evictable. Belay holds the eviction of an allocated server, so
#   the scale-down fails.
# - `Never` (the default): the PodDisruptionBudget agones-gameserver-safe-to-evict-false denies every eviction, including
#   those of waiting servers. Belay's hold has no effect.
#
# Limitations:
# - Players on a server that is not Allocated are not detected, because the rule does not read SDK counters or lists. To
#   protect such servers, add a custom rule.
# - A server can be allocated between Belay's check and the eviction. GameServers have no finalizer that resolves this
#   race, so deleting the owner would not be safer.
- name: agones-gameserver
  podSelector:
    matchLabels:
      agones.dev/role: gameserver
  owner:
    group: agones.dev
    kind: GameServer
    resource: gameservers
  states:
    - state: Done
      when: >-
        has(owner.status) && has(owner.status.state)
        && owner.status.state in ['Shutdown', 'Error', 'Unhealthy']
    # A server has no players before it is Ready, and Agones replaces it if it is evicted.
    - state: Idle
      when: >-
        !has(owner.status) || !has(owner.status.state)
        || owner.status.state in ['', 'PortAllocation', 'Creating', 'Starting', 'Scheduled', 'RequestReady', 'Ready']
    # Allocated, Reserved, and states that a later version may add.
    - state: Busy
      when: "true"
  hints:
    clusterAutoscaler: None
