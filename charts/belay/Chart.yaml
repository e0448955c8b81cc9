apiVersion: v2
name: belay
description: A Kubernetes admission webhook and controller that makes node drains safe.
type: application
version: 0.9.0
# The image tag that this chart was tested with.
appVersion: 0.9.0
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
      image: belay-dev/belay:0.9.0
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
    - kind: added
      description: The default policy lets running jobs finish, and keeps a StatefulSet's majority.
    - kind: added
      description: A drain leaves a record of each workload that went down and each job that was killed.
    - kind: changed
      description: The default policy changes no pod outside a drain, and adds no preStop sleep.
    - kind: changed
      description: The defaults cover GKE, AKS, OpenShift and Argo CD.
    - kind: removed
      description: The EvictionRequest responder is removed.
