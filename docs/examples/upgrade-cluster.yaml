# Example input for `belay forecast`. Pass it with --from; do not apply it to a cluster.
#
# A fictional cluster with three nodes. `web` is well configured, `checkout` has a single replica, and the
# PodDisruptionBudget of `db` allows no eviction. The objects have only the fields that a forecast uses.
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Namespace
  metadata: {name: shop}
- apiVersion: v1
  kind: Node
  metadata:
    name: node-1
    creationTimestamp: "2026-03-02T08:00:00Z"
    labels: {eks.amazonaws.com/nodegroup: general, kubernetes.io/hostname: node-1,
      topology.kubernetes.io/region: us-east-1, topology.kubernetes.io/zone: us-east-1a}
  status:
    capacity: {cpu: "4", memory: 16Gi, pods: "58"}
    allocatable: {cpu: 3920m, memory: 14Gi, pods: "58"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: node-2
    creationTimestamp: "2026-03-02T08:00:00Z"
    labels: {eks.amazonaws.com/nodegroup: general, kubernetes.io/hostname: node-2,
      topology.kubernetes.io/region: us-east-1, topology.kubernetes.io/zone: us-east-1b}
  status:
    capacity: {cpu: "4", memory: 16Gi, pods: "58"}
    allocatable: {cpu: 3920m, memory: 14Gi, pods: "58"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: node-3
    creationTimestamp: "2026-03-02T08:00:00Z"
    labels: {eks.amazonaws.com/nodegroup: general, kubernetes.io/hostname: node-3,
      topology.kubernetes.io/region: us-east-1, topology.kubernetes.io/zone: us-east-1c}
  status:
    capacity: {cpu: "4", memory: 16Gi, pods: "58"}
    allocatable: {cpu: 3920m, memory: 14Gi, pods: "58"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web, namespace: shop, uid: uid-web, generation: 1, annotations: {deployment.kubernetes.io/revision: "1"}}
  spec:
    replicas: 3
    selector: {matchLabels: {app: web}}
    strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 25%, maxUnavailable: 25%}}
    template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web}]}}
  status: {observedGeneration: 1, replicas: 3, updatedReplicas: 3, readyReplicas: 3, availableReplicas: 3}
- apiVersion: apps/v1
  kind: ReplicaSet
  metadata:
    name: web-7d9c6b5f48
    namespace: shop
    uid: uid-web-7d9c6b5f48
    annotations: {deployment.kubernetes.io/revision: "1"}
    ownerReferences: [{apiVersion: apps/v1, kind: Deployment, name: web, uid: uid-web, controller: true}]
  spec: {replicas: 3, selector: {matchLabels: {app: web, pod-template-hash: 7d9c6b5f48}}}
  status: {replicas: 3, readyReplicas: 3, availableReplicas: 3}
- apiVersion: v1
  kind: Pod
  metadata:
    name: web-7d9c6b5f48-4xk2p
    namespace: shop
    uid: pod-web-7d9c6b5f48-4xk2p
    labels: {app: web, pod-template-hash: 7d9c6b5f48}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: web-7d9c6b5f48, uid: uid-web-7d9c6b5f48, controller: true}]
  spec:
    nodeName: node-1
    containers: [{name: web, resources: {requests: {cpu: 500m, memory: 1Gi}}, lifecycle: {preStop: {sleep: {seconds: 5}}}}]
  status:
    phase: Running
    startTime: "2026-03-02T09:00:00Z"
    conditions: [{type: Ready, status: "True", lastTransitionTime: "2026-03-02T09:00:15Z"}]
- apiVersion: v1
  kind: Pod
  metadata:
    name: web-7d9c6b5f48-9fzqm
    namespace: shop
    uid: pod-web-7d9c6b5f48-9fzqm
    labels: {app: web, pod-template-hash: 7d9c6b5f48}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: web-7d9c6b5f48, uid: uid-web-7d9c6b5f48, controller: true}]
  spec:
    nodeName: node-2
    containers: [{name: web, resources: {requests: {cpu: 500m, memory: 1Gi}}, lifecycle: {preStop: {sleep: {seconds: 5}}}}]
  status:
    phase: Running
    startTime: "2026-03-02T09:00:00Z"
    conditions: [{type: Ready, status: "True", lastTransitionTime: "2026-03-02T09:00:15Z"}]
- apiVersion: v1
  kind: Pod
  metadata:
    name: web-7d9c6b5f48-tw7bn
    namespace: shop
    uid: pod-web-7d9c6b5f48-tw7bn
    labels: {app: web, pod-template-hash: 7d9c6b5f48}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: web-7d9c6b5f48, uid: uid-web-7d9c6b5f48, controller: true}]
  spec:
    nodeName: node-3
    containers: [{name: web, resources: {requests: {cpu: 500m, memory: 1Gi}}, lifecycle: {preStop: {sleep: {seconds: 5}}}}]
  status:
    phase: Running
    startTime: "2026-03-02T09:00:00Z"
    conditions: [{type: Ready, status: "True", lastTransitionTime: "2026-03-02T09:00:15Z"}]
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: checkout, namespace: shop, uid: uid-checkout, generation: 1, annotations: {deployment.kubernetes.io/revision: "1"}}
  spec:
    replicas: 1
    selector: {matchLabels: {app: checkout}}
    strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 25%, maxUnavailable: 25%}}
    template: {metadata: {labels: {app: checkout}}, spec: {containers: [{name: checkout}]}}
  status: {observedGeneration: 1, replicas: 1, updatedReplicas: 1, readyReplicas: 1, availableReplicas: 1}
- apiVersion: apps/v1
  kind: ReplicaSet
  metadata:
    name: checkout-5b8f7c9d64
    namespace: shop
    uid: uid-checkout-5b8f7c9d64
    annotations: {deployment.kubernetes.io/revision: "1"}
    ownerReferences: [{apiVersion: apps/v1, kind: Deployment, name: checkout, uid: uid-checkout, controller: true}]
  spec: {replicas: 1, selector: {matchLabels: {app: checkout, pod-template-hash: 5b8f7c9d64}}}
  status: {replicas: 1, readyReplicas: 1, availableReplicas: 1}
- apiVersion: v1
  kind: Pod
  metadata:
    name: checkout-5b8f7c9d64-h2vlr
    namespace: shop
    uid: pod-checkout-5b8f7c9d64-h2vlr
    labels: {app: checkout, pod-template-hash: 5b8f7c9d64}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: checkout-5b8f7c9d64, uid: uid-checkout-5b8f7c9d64, controller: true}]
  spec:
    nodeName: node-1
    containers: [{name: checkout, resources: {requests: {cpu: 500m, memory: 1Gi}}, lifecycle: {preStop: {sleep: {seconds: 5}}}}]
  status:
    phase: Running
    startTime: "2026-03-02T09:00:00Z"
    conditions: [{type: Ready, status: "True", lastTransitionTime: "2026-03-02T09:00:40Z"}]
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: db, namespace: shop, uid: uid-db}
  spec: {replicas: 1, selector: {matchLabels: {app: db}}}
  status: {replicas: 1, readyReplicas: 1}
- apiVersion: v1
  kind: Pod
  metadata:
    name: db-0
    namespace: shop
    uid: pod-db-0
    labels: {app: db}
    ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: db, uid: uid-db, controller: true}]
  spec:
    nodeName: node-2
    containers: [{name: db, resources: {requests: {cpu: 500m, memory: 1Gi}}, lifecycle: {preStop: {sleep: {seconds: 5}}}}]
    volumes: [{name: data, persistentVolumeClaim: {claimName: data-db-0}}]
  status:
    phase: Running
    startTime: "2026-03-02T09:00:00Z"
    conditions: [{type: Ready, status: "True", lastTransitionTime: "2026-03-02T09:00:20Z"}]
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: {name: data-db-0, namespace: shop, annotations: {pv.kubernetes.io/bind-completed: "yes"}}
  spec: {accessModes: [ReadWriteOnce], volumeName: db}
  status: {phase: Bound}
- apiVersion: v1
  kind: PersistentVolume
  metadata: {name: db}
  spec: {accessModes: [ReadWriteOnce], nfs: {server: files.example.com, path: /db}}
- apiVersion: storage.k8s.io/v1
  kind: StorageClass
  metadata: {name: files}
  provisioner: example.com/files
- apiVersion: storage.k8s.io/v1
  kind: CSINode
  metadata: {name: node-2}
  spec: {drivers: []}
- apiVersion: policy/v1
  kind: PodDisruptionBudget
  metadata: {name: web, namespace: shop}
  spec: {maxUnavailable: 1, selector: {matchLabels: {app: web}}}
  status: {expectedPods: 3, currentHealthy: 3, desiredHealthy: 2, disruptionsAllowed: 1}
- apiVersion: policy/v1
  kind: PodDisruptionBudget
  metadata: {name: db, namespace: shop}
  spec: {minAvailable: 1, selector: {matchLabels: {app: db}}}
  status: {expectedPods: 1, currentHealthy: 1, desiredHealthy: 1, disruptionsAllowed: 0}
- apiVersion: v1
  kind: Service
  metadata: {name: web, namespace: shop}
  spec: {selector: {app: web}}
- apiVersion: v1
  kind: Service
  metadata: {name: checkout, namespace: shop}
  spec: {selector: {app: checkout}}
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingWebhookConfiguration
  metadata: {name: audit}
  webhooks: [{name: audit.example.com, failurePolicy: Ignore}]
