apiVersion: v2
name: belay
description: Holds a pod in place until it is safe to leave, and tells everything that removes pods which ones may go.
type: application
version: 0.1.0
# The tag of the image that this chart was tested with.
appVersion: 0.1.0
# The oldest server that the API objects and the admission behaviour were tested on.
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
      image: belay-dev/belay:0.1.0
  artifacthub.io/crds: |
    - kind: HandoverPolicy
      version: v1alpha1
      name: handoverpolicies.belay.dev
      displayName: Handover policy
      description: Which workloads are handed over before their pod is evicted, and how.
    - kind: EvictionHold
      version: v1alpha1
      name: evictionholds.belay.dev
      displayName: Eviction hold
      description: One eviction that waits, why, and until when.
    - kind: ConsolidationPlan
      version: v1alpha1
      name: consolidationplans.belay.dev
      displayName: Consolidation plan
      description: Which nodes could go now, what that would save, and why not the others.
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
      description: Busy hints, which follow what a pod is doing, and holds of busy pods' evictions.
    - kind: added
      description: Deletion costs, by which a scale-down empties the nodes first that ought to empty first.
    - kind: added
      description: ServiceMonitor, PrometheusRule and a Grafana dashboard.
    - kind: added
      description: ValidatingAdmissionPolicies, by which only Belay changes what it keeps on objects, and changes nothing else.
