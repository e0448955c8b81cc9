apiVersion: v2
name: belay
description: Delays pod evictions until a replacement is available or a job has finished, and tells autoscalers which pods to remove first.
type: application
version: 0.3.0
# The image tag that this chart was tested with.
appVersion: 0.3.0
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
      image: belay-dev/belay:0.3.0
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
        readinessDeadlineSeconds: 600
  artifacthub.io/changes: |
    - kind: added
      description: Eviction hold with Restart handover for Deployments.
    - kind: added
      description: Busy hints that follow a pod's state, and eviction holds for busy pods.
    - kind: added
      description: Deletion costs that make scale-downs empty the best consolidation candidates first.
    - kind: added
      description: ServiceMonitor, PrometheusRule and a Grafana dashboard.
    - kind: added
      description: ValidatingAdmissionPolicies that protect Belay's annotations and restrict Belay's writes.
