# One object of every kind. A string or key is private if, and only if, it contains "acme".
# "verbatim" is in the places where any text is preserved.
- apiVersion: v1
  kind: Node
  metadata:
    name: acme
    uid: acme
    creationTimestamp: "2026-01-01T00:00:00Z"
    finalizers: [karpenter.sh/termination]
    labels:
      kubernetes.io/arch: arm64
      karpenter.sh/capacity-type: spot
      karpenter.k8s.aws/instance-cpu: "4"
      topology.kubernetes.io/zone: verbatim
      node.kubernetes.io/instance-type: verbatim
      nvidia.com/acme: acme
    annotations: {karpenter.sh/do-not-disrupt: 2h, machine.openshift.io/machine: acme/acme-acme}
  spec: {providerID: acme, taints: [&taint {key: nvidia.com/gpu, value: "true", effect: NoSchedule}]}
  status:
    capacity: &resources {cpu: 500m, hugepages-2Mi: "0", acme.com/acme: "1"}
    conditions: &conditions [{type: Ready, status: "False", reason: Unschedulable, message: acme}]
    nodeInfo: {kubeletVersion: v1.36.1}
    declaredFeatures: [RestartAllContainersOnContainerExits]
- apiVersion: v1
  kind: Pod
  metadata:
    name: acme
    namespace: kube-system
    labels: {belay.dev/detached: "true"}
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: acme, uid: acme, controller: true}]
  spec:
    nodeSelector: {kubernetes.io/os: linux}
    affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution: &nodes
          nodeSelectorTerms: [{matchExpressions: [{key: acme, operator: Gt, values: ["3"]}]}]
    tolerations: [*taint]
    topologySpreadConstraints:
    - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, nodeTaintsPolicy: Honor,
       labelSelector: &selector {matchLabels: {k8s-app: kube-dns}}, matchLabelKeys: [pod-template-hash]}
    containers:
    - name: acme
      image: cluster-autoscaler:v1.34.0
      args: ["--nodes=1:2:acme", --expander=price]
      resources: {requests: *resources}
      ports: [{hostPort: 80, hostIP: 0.0.0.0, protocol: UDP}]
      restartPolicyRules: [{action: RestartAllContainers}]
      securityContext: {capabilities: {add: [CHOWN], drop: [ALL]}, seccompProfile: {type: Unconfined}}
      lifecycle: {preStop: {exec: {command: [acme]}}}
      readinessProbe: {exec: {command: [acme]}}
    os: {name: windows}
    priorityClassName: system-node-critical
    restartPolicy: Never
    schedulingGates: [{name: acme}]
    volumes: [{name: acme, emptyDir: {medium: Memory}}]
  status: {phase: Pending, conditions: [{type: PodScheduled, status: "False", reason: acme}]}
- {apiVersion: v1, kind: Namespace, metadata: {name: acme, labels: {pod-security.kubernetes.io/enforce: baseline}}}
- apiVersion: karpenter.sh/v1
  kind: NodePool
  metadata: &meta {name: acme}
  spec:
    template: {spec: {nodeClassRef: {group: karpenter.k8s.aws, kind: EC2NodeClass, name: acme}}}
    disruption:
      consolidateAfter: Never
      consolidationPolicy: WhenEmpty
      budgets: [{nodes: 10%, reasons: [Drifted], schedule: "*/5 9 * * MON-fri", duration: 1h30m}, {schedule: "@daily"}]
- {apiVersion: karpenter.sh/v1, kind: NodeClaim, metadata: *meta, spec: {terminationGracePeriod: 48h}}
- {apiVersion: autoscaling.x-k8s.io/v1, kind: CapacityBuffer, metadata: *meta}
- {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: *meta,
   spec: {selector: *selector, minAvailable: 50%, unhealthyPodEvictionPolicy: AlwaysAllow}}
- {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: acme, annotations: {deprecated.daemonset.template.generation: "7"}}}
- {apiVersion: v1, kind: PersistentVolumeClaim, metadata: *meta, spec: {accessModes: [ReadWriteOnce], volumeMode: Block}}
- {apiVersion: v1, kind: PersistentVolume, metadata: *meta, status: {phase: Bound},
   spec: {csi: {driver: ebs.csi.aws.com, volumeHandle: acme}, nodeAffinity: {required: *nodes}}}
- {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: *meta, provisioner: kubernetes.io/no-provisioner,
   volumeBindingMode: WaitForFirstConsumer}
- {apiVersion: storage.k8s.io/v1, kind: CSINode, metadata: *meta, spec: {drivers: [{name: ebs.csi.aws.com, allocatable: {count: 9}}]}}
- {apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: ebs.csi.aws.com}, spec: {attachRequired: true}}
- {apiVersion: storage.k8s.io/v1, kind: VolumeAttachment, metadata: *meta, spec: {attacher: ebs.csi.aws.com}}
- {apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, metadata: *meta, capacity: 1Gi, nodeTopology: *selector}
- {apiVersion: v1, kind: Event, metadata: *meta, reason: Nominated, involvedObject: {kind: Pod, name: acme},
   message: "Pod should schedule on: nodeclaim/acme, node/acme"}
- {apiVersion: v1, kind: ResourceQuota, metadata: *meta,
   spec: {scopes: [BestEffort], hard: {limits.cpu: "1", acme.storageclass.storage.k8s.io/requests.storage: "1"}}}
- {apiVersion: v1, kind: LimitRange, metadata: *meta, spec: {limits: [{type: Container, max: *resources}]}}
- {apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: *meta, overhead: {podFixed: *resources}}
- {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: *meta, value: 1, preemptionPolicy: Never}
- {apiVersion: resource.k8s.io/v1, kind: ResourceSlice, metadata: *meta,
   spec: {driver: verbatim, nodeSelector: *nodes, devices: [{name: acme, attributes: {verbatim: {string: verbatim}}}]}}
- {apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: *meta,
   spec: &claim {devices: {requests: [{name: acme, exactly: {deviceClassName: acme, allocationMode: All}}]}},
   status: {reservedFor: [{apiGroup: acme.com, resource: pods, name: acme}]}}
- {apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: *meta, spec: {spec: *claim}}
- {apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: *meta,
   spec: {extendedResourceName: nvidia.com/gpu, selectors: [{cel: {expression: verbatim}}]}}
- {apiVersion: resource.k8s.io/v1, kind: DeviceTaintRule, metadata: *meta, spec: {taint: *taint}}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: acme, annotations: {belay.dev/handover: auto, deployment.kubernetes.io/revision: "12"}}
  spec:
    selector: *selector
    strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 25%}}
    template:
      metadata: {labels: {k8s-app: kube-dns}}
      spec:
        tolerations: [{operator: Exists, tolerationSeconds: 1}]
        affinity:
          podAffinity:
            requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname, labelSelector: *selector}]
        containers:
        - {name: acme, ports: [{name: acme}], readinessProbe: {}, lifecycle: {preStop: {sleep: {seconds: 5}}},
           livenessProbe: {initialDelaySeconds: 1, periodSeconds: 1, successThreshold: 1, failureThreshold: 1}}
- {apiVersion: apps/v1, kind: ReplicaSet, metadata: *meta, status: {conditions: *conditions}}
- {apiVersion: apps/v1, kind: StatefulSet, metadata: *meta, status: {updateRevision: acme},
   spec: {podManagementPolicy: Parallel, updateStrategy: {type: OnDelete}, template: {spec: {overhead: *resources}}}}
- {apiVersion: v1, kind: ReplicationController, metadata: *meta, spec: {replicas: 1}}
- {apiVersion: argoproj.io/v1alpha1, kind: Rollout, metadata: *meta, status: {observedGeneration: "2", stableRS: acme}}
- {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: *meta,
   spec: {scaleTargetRef: &target {apiVersion: argoproj.io/v1alpha1, kind: Rollout, name: acme}}}
- {apiVersion: keda.sh/v1alpha1, kind: ScaledObject, metadata: {name: acme, annotations: {autoscaling.keda.sh/paused: "0"}}}
- {apiVersion: v1, kind: Service, metadata: *meta,
   spec: {type: LoadBalancer, externalTrafficPolicy: Local, selector: {k8s-app: kube-dns}}}
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingWebhookConfiguration
  metadata: *meta
  webhooks:
  - {name: eviction.hold.belay.dev, failurePolicy: Ignore, objectSelector: *selector,
     rules: [{apiGroups: ["*"], operations: ["*"], resources: ["*/*", pods/eviction]}]}
- {apiVersion: admissionregistration.k8s.io/v1, kind: MutatingWebhookConfiguration, metadata: *meta,
   webhooks: [{name: acme, clientConfig: {service: {namespace: acme, name: acme}}}]}
- {apiVersion: belay.dev/v1alpha1, kind: HandoverPolicy, metadata: *meta,
   spec: {targetRef: *target, handover: Detach, trigger: OnDoom, onBlocked: Wait, onFailure: RollBack, ignoreEvictors: [acme]}}
- {apiVersion: belay.dev/v1alpha1, kind: EvictionHold, metadata: *meta}
- {apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, metadata: *meta, spec: {evictionStrategy: LiveMigrate},
   status: {conditions: [{type: LiveMigratable, status: "True"}]}}
- {apiVersion: elbv2.k8s.aws/v1beta1, kind: TargetGroupBinding, metadata: *meta, spec: {targetType: ip, serviceRef: {name: acme}}}
- {apiVersion: belay.dev/v1alpha1, kind: ClusterSnapshot, format: 1, serverVersion: v1.36.1}
- apiVersion: v1
  kind: ConfigMap
  metadata: {name: acme, namespace: acme, labels: {app.kubernetes.io/part-of: belay}}
  data:
    config.yaml:
      certs: {mode: certManager, dnsNames: [acme]}
      consolidation: {mode: Advise, coverage: NodePoolAZ, deadline: 1m, minSavings: "0.05", spotToSpot: Auto,
        groupLabel: agentpool, zoneBudgets: [{nodePool: acme, zone: verbatim, nodes: 10%}]}
      evictionHold: {defaultPolicy: {namespaces: ["*"], handover: Scale}, scale: {abandonAfter: 5m}}
