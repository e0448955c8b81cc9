apiVersion: v2
name: belay
description: Makes node drains safe by delaying a pod's eviction until its replacement is available or its job has finished.
type: application
version: 0.7.0
# The image tag that this chart was tested with.
appVersion: 0.7.0
# The oldest Kubernetes version that the API objects and admission behavior were tested on.
kubeVersion: ">=1.33.0-0"
keywords:
  - drain
  - eviction
  - availability
  - node-maintenance
  - admission-webhook
  - autoscaling
  - ci-runners
  - consolidation
annotations:
  artifacthub.io/category: integration-delivery
  artifacthub.io/license: Apache-2.0
  artifacthub.io/prerelease: "true"
  artifacthub.io/operator: "true"
  artifacthub.io/operatorCapabilities: Basic Install
  artifacthub.io/images: |
    - name: belay
      image: belay-dev/belay:0.7.0
  artifacthub.io/crds: |
    - kind: HandoverPolicy
      version: v1alpha1
      name: handoverpolicies.belay.dev
      displayName: Handover policy
      description: Selects workloads whose pods are replaced before they are evicted.
    - kind: EvictionHold
      version: v1alpha1
      name: evictionholds.belay.dev
      displayName: Eviction hold
      description: A held eviction, with its reason and deadline.
    - kind: ConsolidationPlan
      version: v1alpha1
      name: consolidationplans.belay.dev
      displayName: Consolidation plan
      description: The nodes that can be removed, the savings, and what blocks the other nodes.
  artifacthub.io/crdsExamples: |
    - apiVersion: belay.dev/v1alpha1
      kind: HandoverPolicy
      metadata:
        name: web
        namespace: shop
      spec:
        targetRef:
          kind: Deployment
          name: web
        handover: Auto
  artifacthub.io/changes: |
    - kind: changed
      description: The webhook keeps a workload's last pod while its replacement crashes or starts slowly.
    - kind: changed
      description: A node's deadline starts its handovers without an eviction request.
    - kind: changed
      description: The servers listen on IPv4 and IPv6 by default.
    - kind: added
      description: The alert BelayReplacementFailing and the metric belay_last_pods_waiting.
    - kind: fixed
      description: Holds respect the deadline of Karpenter's reboots.
