apiVersion: v2
name: belay
description: A Kubernetes admission webhook and controller that makes node drains safe.
type: application
version: 0.8.0
# The image tag that this chart was tested with.
appVersion: 0.8.0
# The oldest Kubernetes version against whose schemas the objects are checked. The chart was run on 1.34 and 1.37.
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
      image: belay-dev/belay:0.8.0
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
      description: One value protects a cluster. The default policy keeps each Deployment's last pod during a drain.
    - kind: added
      description: New pods of protected workloads get a preStop sleep.
    - kind: changed
      description: Auto is the default handover method.
    - kind: fixed
      description: A data store or a single replica with a writable volume is not handed over without an opt-in.
