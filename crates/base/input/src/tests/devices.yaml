# A pool of two nodes with two GPUs each. A DaemonSet has one on the first, and is missing on the second.
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Node
  metadata:
    name: lab-a
    creationTimestamp: "2026-01-01T00:00:00Z"
    labels: {kubernetes.io/hostname: lab-a, eks.amazonaws.com/nodegroup: lab, topology.kubernetes.io/zone: eu-west-1a}
  status:
    capacity: {cpu: "8", memory: 32Gi, pods: "20"}
    allocatable: {cpu: "8", memory: 32Gi, pods: "20"}
    conditions: [{type: Ready, status: "True"}]
    nodeInfo: {kubeletVersion: v1.37.0}
- apiVersion: v1
  kind: Node
  metadata:
    name: lab-b
    creationTimestamp: "2025-01-01T00:00:00Z"
    labels: {kubernetes.io/hostname: lab-b, eks.amazonaws.com/nodegroup: lab, topology.kubernetes.io/zone: eu-west-1a}
  status:
    capacity: {cpu: "8", memory: 32Gi, pods: "20"}
    allocatable: {cpu: "8", memory: 32Gi, pods: "20"}
    conditions: [{type: Ready, status: "True"}]
    nodeInfo: {kubeletVersion: v1.37.0}
- apiVersion: resource.k8s.io/v1
  kind: ResourceSlice
  metadata: {name: lab-a-slice}
  spec:
    driver: gpu.example.com
    nodeName: lab-a
    pool: {name: lab-a, generation: 1, resourceSliceCount: 1}
    devices:
    - {name: card-0, attributes: {model: {string: H100}}, capacity: {memory: {value: 80Gi}}}
    - {name: card-1, attributes: {model: {string: H100}}, capacity: {memory: {value: 80Gi}}}
- apiVersion: resource.k8s.io/v1beta1
  kind: ResourceSlice
  metadata: {name: lab-b-slice}
  spec:
    driver: gpu.example.com
    nodeName: lab-b
    pool: {name: lab-b, generation: 1, resourceSliceCount: 1}
    devices:
    - {name: card-0, basic: {attributes: {model: {string: H100}}, capacity: {memory: {value: 80Gi}}}}
    - {name: card-1, basic: {attributes: {model: {string: H100}}, capacity: {memory: {value: 80Gi}}}}
- apiVersion: resource.k8s.io/v1
  kind: ResourceSlice
  metadata: {name: lab-fabric}
  spec:
    driver: nic.example.com
    nodeSelector: {nodeSelectorTerms: [{matchExpressions: [{key: eks.amazonaws.com/nodegroup, operator: In, values: [lab]}]}]}
    pool: {name: lab-fabric, generation: 1, resourceSliceCount: 2}
    sharedCounters: [{name: lab-switch, counters: {lanes: {value: "4"}}}]
- apiVersion: resource.k8s.io/v1
  kind: ResourceSlice
  metadata: {name: lab-links}
  spec:
    driver: nic.example.com
    nodeSelector: {nodeSelectorTerms: [{matchExpressions: [{key: eks.amazonaws.com/nodegroup, operator: In, values: [lab]}]}]}
    pool: {name: lab-fabric, generation: 1, resourceSliceCount: 2}
    devices:
    - {name: card-8, consumesCounters: [{counterSet: lab-switch, counters: {lanes: {value: "4"}}}]}
    - {name: card-9, consumesCounters: [{counterSet: lab-switch, counters: {lanes: {value: "4"}}}]}
- apiVersion: resource.k8s.io/v1alpha3
  kind: DeviceTaintRule
  metadata: {name: lab-repair}
  spec:
    deviceSelector: {driver: nic.example.com, pool: lab-fabric, device: card-8}
    taint: {key: acme.example/repair, value: acme, effect: NoSchedule}
- apiVersion: resource.k8s.io/v1
  kind: DeviceClass
  metadata: {name: acme-large}
  spec:
    extendedResourceName: acme.example/large
    selectors:
    - cel: {expression: 'device.driver == "gpu.example.com" && device.attributes["gpu.example.com"].model == "H100"'}
- apiVersion: resource.k8s.io/v1beta2
  kind: DeviceClass
  metadata: {name: acme-link}
  spec: {selectors: [{cel: {expression: 'device.driver == "nic.example.com"'}}]}
- apiVersion: resource.k8s.io/v1
  kind: ResourceClaimTemplate
  metadata: {name: acme-one, namespace: research}
  spec:
    spec:
      devices:
        requests:
        - name: wanted
          firstAvailable:
          - {name: plenty, deviceClassName: acme-large, allocationMode: ExactCount, count: 3}
          - {name: modest, deviceClassName: acme-large, capacity: {requests: {memory: 40Gi}}}
        constraints: [{requests: [wanted/plenty], matchAttribute: gpu.example.com/model}]
- apiVersion: resource.k8s.io/v1beta1
  kind: ResourceClaimTemplate
  metadata: {name: acme-wired, namespace: research}
  spec: {spec: {devices: {requests: [{name: wanted, deviceClassName: acme-link}]}}}
- apiVersion: resource.k8s.io/v1
  kind: ResourceClaim
  metadata:
    name: monitor-x-own-y
    namespace: research
    ownerReferences: [{apiVersion: v1, kind: Pod, name: monitor-x, uid: uid-of-x, controller: true}]
  spec: {devices: {requests: [{name: wanted, firstAvailable: [{name: modest, deviceClassName: acme-large}]}]}}
  status:
    allocation:
      devices: {results: [{request: wanted/modest, driver: gpu.example.com, pool: lab-a, device: card-0}]}
      nodeSelector: {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [lab-a]}]}]}
    reservedFor: [{resource: pods, name: monitor-x, uid: uid-of-x}]
- apiVersion: v1
  kind: LimitRange
  metadata: {name: acme-limits, namespace: research}
  spec: {limits: [{type: Container, defaultRequest: {cpu: 250m}, default: {memory: 1Gi}}]}
- apiVersion: node.k8s.io/v1
  kind: RuntimeClass
  metadata: {name: acme-sandbox}
  overhead: {podFixed: {cpu: 100m}}
- apiVersion: scheduling.k8s.io/v1
  kind: PriorityClass
  metadata: {name: system-node-critical}
  value: 2000001000
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: monitor, namespace: research, uid: uid-of-monitor, annotations: {deprecated.daemonset.template.generation: "7"}}
  spec:
    template:
      spec:
        runtimeClassName: acme-sandbox
        priorityClassName: system-node-critical
        containers: [{name: main}]
        resourceClaims: [{name: own, resourceClaimTemplateName: acme-one}]
- apiVersion: v1
  kind: Pod
  metadata:
    name: monitor-x
    namespace: research
    uid: uid-of-x
    labels: {pod-template-generation: "7"}
    ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: monitor, uid: uid-of-monitor, controller: true}]
  spec:
    nodeName: lab-a
    overhead: {cpu: 100m}
    containers: [{name: main, resources: {requests: {cpu: 250m, memory: 1Gi}}}, {name: injected, resources: {requests: {cpu: "1"}}}]
    resourceClaims: [{name: own, resourceClaimTemplateName: acme-one}]
  status: {phase: Running, resourceClaimStatuses: [{name: own, resourceClaimName: monitor-x-own-y}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: proxy-lab-a
    namespace: research
    annotations: {kubernetes.io/config.mirror: "1"}
    ownerReferences: [{apiVersion: v1, kind: Node, name: lab-a, controller: true}]
  spec: {nodeName: lab-a, containers: [{name: main, resources: {requests: {cpu: 50m}}}]}
- apiVersion: v1
  kind: Pod
  metadata:
    name: proxy-lab-b
    namespace: research
    annotations: {kubernetes.io/config.mirror: "1"}
    ownerReferences: [{apiVersion: v1, kind: Node, name: lab-b, controller: true}]
  spec: {nodeName: lab-b, containers: [{name: main, resources: {requests: {cpu: 50m}}}]}
- apiVersion: v1
  kind: Pod
  metadata: {name: train-0, namespace: research}
  spec:
    containers: [{name: main}]
    resourceClaims: [{name: own, resourceClaimTemplateName: acme-one}, {name: wired, resourceClaimTemplateName: acme-wired}]
- apiVersion: v1
  kind: Pod
  metadata: {name: train-1, namespace: research}
  spec: {containers: [{name: main, resources: {requests: {acme.example/large: "1"}}}]}
- apiVersion: v1
  kind: Pod
  metadata: {name: train-2, namespace: research}
  spec: {containers: [{name: main, resources: {requests: {deviceclass.resource.kubernetes.io/acme-large: "1"}}}]}
- apiVersion: v1
  kind: Pod
  metadata: {name: train-3, namespace: research}
  spec: {containers: [{name: main}], resourceClaims: [{name: own, resourceClaimTemplateName: acme-one}]}
