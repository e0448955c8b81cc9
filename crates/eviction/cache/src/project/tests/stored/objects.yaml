# Objects with every field that the first release of their format defines. Never edit an entry.

# Commit 78c12ca.
policy:
  apiVersion: belay.dev/v1alpha1
  kind: HandoverPolicy
  metadata: {name: web, namespace: shop}
  spec:
    fieldManager: flux
    handover: Scale
    ignoreEvictors: [descheduler]
    onFailure: RollBack
    readinessDeadlineSeconds: 300
    surgeReplicas: 2
    targetRef: {kind: Deployment, name: web}
    trigger: OnDoom
  status:
    lastHandover: {outcome: HandedOver, releasedAt: "2026-11-30T12:01:00Z", victim: web-a, workload: web}
    observedGeneration: 1
hold:
  apiVersion: belay.dev/v1alpha1
  kind: EvictionHold
  metadata: {name: web-a-1, namespace: shop}
  spec:
    deadline: "2026-11-30T12:10:00Z"
    evictor: admin
    reason: Handover
    requestedAt: "2026-11-30T12:00:00Z"
    trigger: Doom
    victim: {name: web-a, node: node-1, templateHash: abc, uid: pod-1}
    workload: {group: apps, kind: Deployment, name: web, uid: deployment-1}
  status:
    completedAt: "2026-11-30T12:02:00Z"
    deadline: "2026-11-30T12:11:00Z"
    fromRevision: 3
    lastRequestedAt: "2026-11-30T12:00:55Z"
    message: replacement web-b is available
    outcome: HandedOver
    phase: Completed
    reason: HandedOver
    releasedAt: "2026-11-30T12:01:00Z"
    restartedAt: "2026-11-30T12:00:01Z"
handovers:
  - victim: pod-1
    requestedAt: "2026-11-30T12:00:00Z"
    deadline: "2026-11-30T12:10:00Z"
    restartedAt: "2026-11-30T12:00:01Z"
    from: b
    to: a
    rolledBack: true
surge:
  workload: deployment-1
  original: 3
  base: 3
  floor: 2
  surge: 1
  awaited: [pod-2]
  released: [pod-1]
  since: "2026-11-30T12:00:01Z"
  renewed: true
managed:
  belay.dev/busy-since: "2026-11-30T07:37:06Z"
  controller.kubernetes.io/pod-deletion-cost: "-1040"
  karpenter.sh/do-not-disrupt: "true"
  label:belay.dev/busy: "true"

# Commit 8eace780.
detachedPod:
  labels: {belay.dev/detached: "true", belay.dev/held: "true"}
  annotations:
    belay.dev/detached-from: '{"apiVersion":"apps/v1","controller":true,"kind":"ReplicaSet","name":"web-abc","uid":"set-1"}'
    belay.dev/detached-since: "2026-11-30T12:00:00Z"
  ownerReferences: [{apiVersion: apps/v1, kind: Deployment, name: web, uid: deployment-1, controller: true}]
