apiVersion: v2
name: belay
description: Makes node drains safe by delaying a pod's eviction until its replacement is available or its job has finished.
type: application
version: 0.4.0
# The image tag that this chart was tested with.
appVersion: 0.4.0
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
      image: belay-dev/belay:0.4.0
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
      description: The CLI command belay drain hands over pods without an installation. Upgrade an installed 0.3.0 first.
    - kind: added
      description: The presets statefulsets and longhorn (experimental) hold an eviction until the data has recovered.
    - kind: changed
      description: Auto prefers Detach, which does not modify the Deployment.
    - kind: changed
      description: A hold can end after about a minute if its replacement pod makes no progress.
    - kind: changed
      description: A pod that can run only on its node is evicted last, unless evictionHold.pinnedPodsLast is false.
    - kind: changed
      description: Planning uses less memory, and is faster on clusters with many topology spread constraints.
    - kind: fixed
      description: Plans and Execute mode keep the node of a pod that may not return after its eviction.
    - kind: security
      description: The admission policy belay-limits also covers a pod's generateName and the CA's Secret.
