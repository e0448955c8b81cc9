# Example input for `belay plan`. Pass it with --from; do not apply it to a cluster.
#
# A fictional EKS cluster with 12 nodes in two node groups, scaled by Cluster Autoscaler. The objects have only the
# fields that a plan uses.
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Node
  metadata:
    name: ip-10-42-26-48.ec2.internal
    creationTimestamp: "2026-03-02T08:00:00Z"
    labels: {eks.amazonaws.com/nodegroup: general, eks.amazonaws.com/capacityType: ON_DEMAND,
      node.kubernetes.io/instance-type: m6i.2xlarge, kubernetes.io/hostname: ip-10-42-26-48.ec2.internal,
      topology.kubernetes.io/region: us-east-1, topology.kubernetes.io/zone: us-east-1a}
  spec: {providerID: "aws:///us-east-1a/i-0a6a3a4506513270e"}
  status:
    capacity: {cpu: "8", memory: 32Gi, pods: "58"}
    allocatable: {cpu: 7910m, memory: 29317Mi, pods: "58"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: ip-10-42-33-28.ec2.internal
    creationTimestamp: "2026-03-02T08:00:00Z"
    labels: {eks.amazonaws.com/nodegroup: general, eks.amazonaws.com/capacityType: ON_DEMAND,
      node.kubernetes.io/instance-type: m6i.2xlarge, kubernetes.io/hostname: ip-10-42-33-28.ec2.internal,
      topology.kubernetes.io/region: us-east-1, topology.kubernetes.io/zone: us-east-1b}
  spec: {providerID: "aws:///us-east-1b/i-0892f902bd23f0824"}
  status:
    capacity: {cpu: "8", memory: 32Gi, pods: "58"}
    allocatable: {cpu: 7910m, memory: 29317Mi, pods: "58"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: ip-10-42-51-103.ec2.internal
    creationTimestamp: "2026-03-02T08:00:00Z"
    labels: {eks.amazonaws.com/nodegroup: general, eks.amazonaws.com/capacityType: ON_DEMAND,
      node.kubernetes.io/instance-type: m6i.2xlarge, kubernetes.io/hostname: ip-10-42-51-103.ec2.internal,
      topology.kubernetes.io/region: us-east-1, topology.kubernetes.io/zone: us-east-1c}
  spec: {providerID: "aws:///us-east-1c/i-00ed904759531985d"}
  status:
    capacity: {cpu: "8", memory: 32Gi, pods: "58"}
    allocatable: {cpu: 7910m, memory: 29317Mi, pods: "58"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: ip-10-42-70-19.ec2.internal
    creationTimestamp: "2026-03-02T08:00:00Z"
    labels: {eks.amazonaws.com/nodegroup: general, eks.amazonaws.com/capacityType: ON_DEMAND,
      node.kubernetes.io/instance-type: m6i.2xlarge, kubernetes.io/hostname: ip-10-42-70-19.ec2.internal,
      topology.kubernetes.io/region: us-east-1, topology.kubernetes.io/zone: us-east-1a}
  spec: {providerID: "aws:///us-east-1a/i-06f03675a1600a35a"}
  status:
    capacity: {cpu: "8", memory: 32Gi, pods: "58"}
    allocatable: {cpu: 7910m, memory: 29317Mi, pods: "58"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: ip-10-42-93-27.ec2.internal
    creationTimestamp: "2026-03-02T08:00:00Z"
    labels: {eks.amazonaws.com/nodegroup: general, eks.amazonaws.com/capacityType: ON_DEMAND,
      node.kubernetes.io/instance-type: m6i.2xlarge, kubernetes.io/hostname: ip-10-42-93-27.ec2.internal,
      topology.kubernetes.io/region: us-east-1, topology.kubernetes.io/zone: us-east-1b}
  spec: {providerID: "aws:///us-east-1b/i-01738f7d93d9c1724"}
  status:
    capacity: {cpu: "8", memory: 32Gi, pods: "58"}
    allocatable: {cpu: 7910m, memory: 29317Mi, pods: "58"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: ip-10-42-109-25.ec2.internal
    creationTimestamp: "2026-03-02T08:00:00Z"
    labels: {eks.amazonaws.com/nodegroup: general, eks.amazonaws.com/capacityType: ON_DEMAND,
      node.kubernetes.io/instance-type: m6i.2xlarge, kubernetes.io/hostname: ip-10-42-109-25.ec2.internal,
      topology.kubernetes.io/region: us-east-1, topology.kubernetes.io/zone: us-east-1c}
  spec: {providerID: "aws:///us-east-1c/i-090c192cfd3ac94af"}
  status:
    capacity: {cpu: "8", memory: 32Gi, pods: "58"}
    allocatable: {cpu: 7910m, memory: 29317Mi, pods: "58"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: ip-10-42-115-67.ec2.internal
    creationTimestamp: "2026-03-02T08:00:00Z"
    labels: {eks.amazonaws.com/nodegroup: general, eks.amazonaws.com/capacityType: ON_DEMAND,
      node.kubernetes.io/instance-type: m6i.2xlarge, kubernetes.io/hostname: ip-10-42-115-67.ec2.internal,
      topology.kubernetes.io/region: us-east-1, topology.kubernetes.io/zone: us-east-1a}
  spec: {providerID: "aws:///us-east-1a/i-0a09f76b5a170b338"}
  status:
    capacity: {cpu: "8", memory: 32Gi, pods: "58"}
    allocatable: {cpu: 7910m, memory: 29317Mi, pods: "58"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: ip-10-42-129-157.ec2.internal
    creationTimestamp: "2026-03-02T08:00:00Z"
    labels: {eks.amazonaws.com/nodegroup: general, eks.amazonaws.com/capacityType: ON_DEMAND,
      node.kubernetes.io/instance-type: m6i.2xlarge, kubernetes.io/hostname: ip-10-42-129-157.ec2.internal,
      topology.kubernetes.io/region: us-east-1, topology.kubernetes.io/zone: us-east-1b}
  spec: {providerID: "aws:///us-east-1b/i-0658cda1495e60af5"}
  status:
    capacity: {cpu: "8", memory: 32Gi, pods: "58"}
    allocatable: {cpu: 7910m, memory: 29317Mi, pods: "58"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: ip-10-42-145-66.ec2.internal
    creationTimestamp: "2026-03-02T08:00:00Z"
    labels: {eks.amazonaws.com/nodegroup: general, eks.amazonaws.com/capacityType: ON_DEMAND,
      node.kubernetes.io/instance-type: m6i.2xlarge, kubernetes.io/hostname: ip-10-42-145-66.ec2.internal,
      topology.kubernetes.io/region: us-east-1, topology.kubernetes.io/zone: us-east-1c}
  spec: {providerID: "aws:///us-east-1c/i-08e81973e0becd7b0"}
  status:
    capacity: {cpu: "8", memory: 32Gi, pods: "58"}
    allocatable: {cpu: 7910m, memory: 29317Mi, pods: "58"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: ip-10-42-164-84.ec2.internal
    creationTimestamp: "2026-03-02T08:00:00Z"
    labels: {eks.amazonaws.com/nodegroup: data, eks.amazonaws.com/capacityType: ON_DEMAND,
      node.kubernetes.io/instance-type: r6i.2xlarge, kubernetes.io/hostname: ip-10-42-164-84.ec2.internal,
      topology.kubernetes.io/region: us-east-1, topology.kubernetes.io/zone: us-east-1a}
  spec: {providerID: "aws:///us-east-1a/i-024ede6a46b4cb242"}
  status:
    capacity: {cpu: "8", memory: 64Gi, pods: "58"}
    allocatable: {cpu: 7910m, memory: 60824Mi, pods: "58"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: ip-10-42-179-156.ec2.internal
    creationTimestamp: "2026-03-02T08:00:00Z"
    labels: {eks.amazonaws.com/nodegroup: data, eks.amazonaws.com/capacityType: ON_DEMAND,
      node.kubernetes.io/instance-type: r6i.2xlarge, kubernetes.io/hostname: ip-10-42-179-156.ec2.internal,
      topology.kubernetes.io/region: us-east-1, topology.kubernetes.io/zone: us-east-1b}
  spec: {providerID: "aws:///us-east-1b/i-08f6d05584ef8aa38"}
  status:
    capacity: {cpu: "8", memory: 64Gi, pods: "58"}
    allocatable: {cpu: 7910m, memory: 60824Mi, pods: "58"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: ip-10-42-197-36.ec2.internal
    creationTimestamp: "2026-03-02T08:00:00Z"
    labels: {eks.amazonaws.com/nodegroup: data, eks.amazonaws.com/capacityType: ON_DEMAND,
      node.kubernetes.io/instance-type: r6i.2xlarge, kubernetes.io/hostname: ip-10-42-197-36.ec2.internal,
      topology.kubernetes.io/region: us-east-1, topology.kubernetes.io/zone: us-east-1c}
  spec: {providerID: "aws:///us-east-1c/i-0923a736994e3bf91"}
  status:
    capacity: {cpu: "8", memory: 64Gi, pods: "58"}
    allocatable: {cpu: 7910m, memory: 60824Mi, pods: "58"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Pod
  metadata:
    name: cluster-autoscaler-2jpfw5dxc-zjt4w
    namespace: kube-system
    labels: {app: cluster-autoscaler, pod-template-hash: 2jpfw5dxc}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: cluster-autoscaler-2jpfw5dxc, controller: true}]
  spec:
    nodeName: ip-10-42-26-48.ec2.internal
    containers: [{name: cluster-autoscaler, resources: {requests: {cpu: 100m, memory: 600Mi}},
      image: "registry.k8s.io/autoscaling/cluster-autoscaler:v1.34.1",
      command: [./cluster-autoscaler, --cloud-provider=aws, "--nodes=2:20:general", "--nodes=2:6:data"]}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: storefront-r7nsxspmk-8h57k
    namespace: shop
    labels: {app: storefront, pod-template-hash: r7nsxspmk}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: storefront-r7nsxspmk, controller: true}]
  spec:
    nodeName: ip-10-42-26-48.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    containers: [{name: storefront, resources: {requests: {cpu: 1500m, memory: 3Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: storefront-r7nsxspmk-dxmvt
    namespace: shop
    labels: {app: storefront, pod-template-hash: r7nsxspmk}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: storefront-r7nsxspmk, controller: true}]
  spec:
    nodeName: ip-10-42-26-48.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    containers: [{name: storefront, resources: {requests: {cpu: 1500m, memory: 3Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: storefront-r7nsxspmk-n6smz
    namespace: shop
    labels: {app: storefront, pod-template-hash: r7nsxspmk}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: storefront-r7nsxspmk, controller: true}]
  spec:
    nodeName: ip-10-42-33-28.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    containers: [{name: storefront, resources: {requests: {cpu: 1500m, memory: 3Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: storefront-r7nsxspmk-dfvrh
    namespace: shop
    labels: {app: storefront, pod-template-hash: r7nsxspmk}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: storefront-r7nsxspmk, controller: true}]
  spec:
    nodeName: ip-10-42-33-28.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    containers: [{name: storefront, resources: {requests: {cpu: 1500m, memory: 3Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: storefront-r7nsxspmk-7ngtr
    namespace: shop
    labels: {app: storefront, pod-template-hash: r7nsxspmk}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: storefront-r7nsxspmk, controller: true}]
  spec:
    nodeName: ip-10-42-51-103.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    containers: [{name: storefront, resources: {requests: {cpu: 1500m, memory: 3Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: storefront-r7nsxspmk-c4d7w
    namespace: shop
    labels: {app: storefront, pod-template-hash: r7nsxspmk}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: storefront-r7nsxspmk, controller: true}]
  spec:
    nodeName: ip-10-42-115-67.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    containers: [{name: storefront, resources: {requests: {cpu: 1500m, memory: 3Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: checkout-x89nn5pzt-x8sd9
    namespace: shop
    labels: {app: checkout, pod-template-hash: x89nn5pzt}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: checkout-x89nn5pzt, controller: true}]
  spec:
    nodeName: ip-10-42-26-48.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    containers: [{name: checkout, resources: {requests: {cpu: "1", memory: 2Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: checkout-x89nn5pzt-dlt54
    namespace: shop
    labels: {app: checkout, pod-template-hash: x89nn5pzt}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: checkout-x89nn5pzt, controller: true}]
  spec:
    nodeName: ip-10-42-33-28.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    containers: [{name: checkout, resources: {requests: {cpu: "1", memory: 2Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: checkout-x89nn5pzt-dc65m
    namespace: shop
    labels: {app: checkout, pod-template-hash: x89nn5pzt}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: checkout-x89nn5pzt, controller: true}]
  spec:
    nodeName: ip-10-42-51-103.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    containers: [{name: checkout, resources: {requests: {cpu: "1", memory: 2Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: checkout-x89nn5pzt-2x49s
    namespace: shop
    labels: {app: checkout, pod-template-hash: x89nn5pzt}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: checkout-x89nn5pzt, controller: true}]
  spec:
    nodeName: ip-10-42-129-157.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    containers: [{name: checkout, resources: {requests: {cpu: "1", memory: 2Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: image-resizer-m5q4pbsph-zftcj
    namespace: shop
    labels: {app: image-resizer, pod-template-hash: m5q4pbsph}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: image-resizer-m5q4pbsph, controller: true}]
  spec:
    nodeName: ip-10-42-70-19.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    volumes: [{name: cache, emptyDir: {}}]
    containers: [{name: image-resizer, resources: {requests: {cpu: 750m, memory: 2Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: image-resizer-m5q4pbsph-7mg6k
    namespace: shop
    labels: {app: image-resizer, pod-template-hash: m5q4pbsph}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: image-resizer-m5q4pbsph, controller: true}]
  spec:
    nodeName: ip-10-42-93-27.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    volumes: [{name: cache, emptyDir: {}}]
    containers: [{name: image-resizer, resources: {requests: {cpu: 750m, memory: 2Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: image-resizer-m5q4pbsph-qqtdh
    namespace: shop
    labels: {app: image-resizer, pod-template-hash: m5q4pbsph}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: image-resizer-m5q4pbsph, controller: true}]
  spec:
    nodeName: ip-10-42-109-25.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    volumes: [{name: cache, emptyDir: {}}]
    containers: [{name: image-resizer, resources: {requests: {cpu: 750m, memory: 2Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: invoices-sqwlg9rwl-5rp4q
    namespace: billing
    labels: {app: invoices, pod-template-hash: sqwlg9rwl}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: invoices-sqwlg9rwl, controller: true}]
  spec:
    nodeName: ip-10-42-129-157.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    containers: [{name: invoices, resources: {requests: {cpu: 500m, memory: 1Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: runner-kgdhgk4kb-t9xhl
    namespace: ci
    labels: {app: runner, pod-template-hash: kgdhgk4kb}
    annotations: {cluster-autoscaler.kubernetes.io/safe-to-evict: "false"}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: runner-kgdhgk4kb, controller: true}]
  spec:
    nodeName: ip-10-42-115-67.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    containers: [{name: runner, resources: {requests: {cpu: "1", memory: 2Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: runner-kgdhgk4kb-4vw2c
    namespace: ci
    labels: {app: runner, pod-template-hash: kgdhgk4kb}
    annotations: {cluster-autoscaler.kubernetes.io/safe-to-evict: "false"}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: runner-kgdhgk4kb, controller: true}]
  spec:
    nodeName: ip-10-42-26-48.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    containers: [{name: runner, resources: {requests: {cpu: "1", memory: 2Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: runner-kgdhgk4kb-p8d6n
    namespace: ci
    labels: {app: runner, pod-template-hash: kgdhgk4kb}
    annotations: {cluster-autoscaler.kubernetes.io/safe-to-evict: "false"}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: runner-kgdhgk4kb, controller: true}]
  spec:
    nodeName: ip-10-42-33-28.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: general}
    containers: [{name: runner, resources: {requests: {cpu: "1", memory: 2Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: indexer-0
    namespace: search
    labels: {app: indexer}
    ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: indexer, controller: true}]
  spec:
    nodeName: ip-10-42-164-84.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: data}
    containers: [{name: indexer, resources: {requests: {cpu: "5", memory: 40Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: indexer-1
    namespace: search
    labels: {app: indexer}
    ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: indexer, controller: true}]
  spec:
    nodeName: ip-10-42-179-156.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: data}
    containers: [{name: indexer, resources: {requests: {cpu: "5", memory: 40Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: query-cache-mbgrwpzxn-g5vz2
    namespace: search
    labels: {app: query-cache, pod-template-hash: mbgrwpzxn}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: query-cache-mbgrwpzxn, controller: true}]
  spec:
    nodeName: ip-10-42-197-36.ec2.internal
    nodeSelector: {eks.amazonaws.com/nodegroup: data}
    containers: [{name: query-cache, resources: {requests: {cpu: "1", memory: 12Gi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: policy/v1
  kind: PodDisruptionBudget
  metadata: {name: invoices, namespace: billing}
  spec: {minAvailable: 1, selector: {matchLabels: {app: invoices}}}
  status: {disruptionsAllowed: 0, currentHealthy: 1, desiredHealthy: 1, expectedPods: 1}
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: kube-proxy, namespace: kube-system}
  spec:
    selector: {matchLabels: {app: kube-proxy}}
    template:
      metadata: {labels: {app: kube-proxy}}
      spec: {containers: [{name: kube-proxy, resources: {requests: {cpu: 100m, memory: 64Mi}}}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-46cs7
    namespace: kube-system
    labels: {app: kube-proxy}
    ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: kube-proxy, controller: true}]
  spec:
    nodeName: ip-10-42-26-48.ec2.internal
    containers: [{name: kube-proxy, resources: {requests: {cpu: 100m, memory: 64Mi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-48wqq
    namespace: kube-system
    labels: {app: kube-proxy}
    ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: kube-proxy, controller: true}]
  spec:
    nodeName: ip-10-42-33-28.ec2.internal
    containers: [{name: kube-proxy, resources: {requests: {cpu: 100m, memory: 64Mi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-qqft2
    namespace: kube-system
    labels: {app: kube-proxy}
    ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: kube-proxy, controller: true}]
  spec:
    nodeName: ip-10-42-51-103.ec2.internal
    containers: [{name: kube-proxy, resources: {requests: {cpu: 100m, memory: 64Mi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-qcjdj
    namespace: kube-system
    labels: {app: kube-proxy}
    ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: kube-proxy, controller: true}]
  spec:
    nodeName: ip-10-42-70-19.ec2.internal
    containers: [{name: kube-proxy, resources: {requests: {cpu: 100m, memory: 64Mi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-shfnz
    namespace: kube-system
    labels: {app: kube-proxy}
    ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: kube-proxy, controller: true}]
  spec:
    nodeName: ip-10-42-93-27.ec2.internal
    containers: [{name: kube-proxy, resources: {requests: {cpu: 100m, memory: 64Mi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-cfbxg
    namespace: kube-system
    labels: {app: kube-proxy}
    ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: kube-proxy, controller: true}]
  spec:
    nodeName: ip-10-42-109-25.ec2.internal
    containers: [{name: kube-proxy, resources: {requests: {cpu: 100m, memory: 64Mi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-wfpzb
    namespace: kube-system
    labels: {app: kube-proxy}
    ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: kube-proxy, controller: true}]
  spec:
    nodeName: ip-10-42-115-67.ec2.internal
    containers: [{name: kube-proxy, resources: {requests: {cpu: 100m, memory: 64Mi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-djzqg
    namespace: kube-system
    labels: {app: kube-proxy}
    ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: kube-proxy, controller: true}]
  spec:
    nodeName: ip-10-42-129-157.ec2.internal
    containers: [{name: kube-proxy, resources: {requests: {cpu: 100m, memory: 64Mi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-2lpzp
    namespace: kube-system
    labels: {app: kube-proxy}
    ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: kube-proxy, controller: true}]
  spec:
    nodeName: ip-10-42-145-66.ec2.internal
    containers: [{name: kube-proxy, resources: {requests: {cpu: 100m, memory: 64Mi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-tffts
    namespace: kube-system
    labels: {app: kube-proxy}
    ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: kube-proxy, controller: true}]
  spec:
    nodeName: ip-10-42-164-84.ec2.internal
    containers: [{name: kube-proxy, resources: {requests: {cpu: 100m, memory: 64Mi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-ttmdg
    namespace: kube-system
    labels: {app: kube-proxy}
    ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: kube-proxy, controller: true}]
  spec:
    nodeName: ip-10-42-179-156.ec2.internal
    containers: [{name: kube-proxy, resources: {requests: {cpu: 100m, memory: 64Mi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-f6n6l
    namespace: kube-system
    labels: {app: kube-proxy}
    ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: kube-proxy, controller: true}]
  spec:
    nodeName: ip-10-42-197-36.ec2.internal
    containers: [{name: kube-proxy, resources: {requests: {cpu: 100m, memory: 64Mi}}}]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
