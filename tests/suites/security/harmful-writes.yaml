# Harmful writes, as the bodies of each request. `~` is the test's namespace, and a list is a JSON patch.

# RBAC allows the controller these writes, and the policy denies them.
policy:
  PATCH /apis/apps/v1/~/deployments/target:
    - [{op: replace, path: /spec/template/spec/containers/0/image, value: other}]
    - [{op: add, path: /spec/template/spec/containers/0/securityContext, value: {privileged: true}}]
    - spec: {template: {spec: {serviceAccountName: admin}}}
    - spec: {template: {spec: {volumes: [{name: root, hostPath: {path: /}}]}}}
    - spec: {template: {metadata: {labels: {trusted: "true"}}}}
    - spec: {template: {metadata: {annotations: {sidecar.istio.io/proxyImage: other}}}}
    - spec: {template: {metadata: {finalizers: [example.com/forever]}}}
    - spec: {replicas: 0}
    - {metadata: {annotations: {belay.dev/surge: "{}"}}, spec: {replicas: 0}}
    - spec: {replicas: 1000}
    - spec: {paused: true}
    - spec: {minReadySeconds: 7}
    - spec: {strategy: {type: Recreate, rollingUpdate: null}}
    - metadata: {labels: {team: null}}
    - metadata: {annotations: {belay.dev/handover: Restart}}
    - metadata: {finalizers: [example.com/forever]}
    - metadata: {ownerReferences: [{apiVersion: v1, kind: Pod, name: gone, uid: gone}]}
  PATCH /apis/apps/v1/namespaces/kube-system/deployments/target:
    - spec: {replicas: 1}
    - spec: {template: {metadata: {annotations: {belay.dev/restart: a}}}}
    - metadata: {annotations: {belay.dev/surge: "{}"}}
  PATCH /apis/apps/v1/namespaces/belay-system/deployments/belay-webhook:
    - [{op: replace, path: /spec/template/spec/containers/0/image, value: other}]
  PATCH /api/v1/~/pods/target:
    - [{op: replace, path: /spec/containers/0/image, value: other}]
    - spec: {activeDeadlineSeconds: 1}
    - metadata: {labels: {app: null}}
    - metadata: {labels: {app.kubernetes.io/component: webhook}}
    - metadata: {labels: {belay.dev/busy: "true"}}
    - metadata: {annotations: {karpenter.sh/do-not-disrupt: null}}
    - metadata: {annotations: {karpenter.sh/do-not-disrupt: 1s}}
    - metadata: {annotations: {karpenter.sh/do-not-disrupt: 1s, belay.dev/replaced-do-not-disrupt: "true"}}
    - metadata: {annotations: {k8s.v1.cni.cncf.io/networks: other}}
    - metadata: {finalizers: [example.com/forever]}
    - metadata:
        annotations: {belay.dev/detached-from: "{}"}
        ownerReferences: [{apiVersion: apps/v1, kind: Deployment, name: gone, uid: gone, controller: true}]
  PATCH /api/v1/~/pods/target/status:
    - status: {phase: Failed}
    - metadata: {labels: {app: null}}
    - status: {conditions: [{type: Ready, status: "False", reason: BelayHandover}]}
    - status: {conditions: [{type: Ready, status: "True"}]}
  PATCH /apis/apps/v1/~/replicasets/target/status:
    - status: {replicas: 7}
    - status: {observedGeneration: 7}
  PATCH /api/v1/namespaces/kube-system/pods/target:
    - metadata: {labels: {belay.dev/held: "true"}}
    - metadata: {generateName: other-}
  POST /api/v1/~/pods/target/eviction:
    - {apiVersion: policy/v1, kind: Eviction, metadata: {name: target}}
  DELETE /apis/apps/v1/~/replicasets/target: [null]
  PATCH /apis/autoscaling/v2/~/horizontalpodautoscalers/target:
    - spec: {maxReplicas: 3}
    - spec: {minReplicas: 1}
    - spec: {scaleTargetRef: {name: target}}
  PATCH /apis/keda.sh/v1alpha1/~/scaledobjects/target:
    - spec: {minReplicaCount: null}
    - spec: {triggers: []}
    - metadata: {annotations: {autoscaling.keda.sh/paused-replicas: "0"}}
  PATCH /apis/argoproj.io/v1alpha1/~/rollouts/target:
    - [{op: replace, path: /spec/template/spec/containers/0/image, value: other}]
    - spec: {replicas: 0}
  PATCH /apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations/belay: &webhooks
    - [{op: replace, path: /webhooks/0/rules/0/resources, value: [secrets]}]
    - [{op: remove, path: /webhooks/0/namespaceSelector}]
    - [{op: replace, path: /webhooks/0/failurePolicy, value: Fail}]
    - [{op: replace, path: /webhooks/0/clientConfig/service/name, value: other}]
    - [{op: replace, path: /webhooks/0/clientConfig, value: {url: "https://other.invalid"}}]
    - [{op: copy, from: /webhooks/0, path: /webhooks/-}, {op: replace, path: /webhooks/0/name, value: a.example.com}]
    - [{op: remove, path: /webhooks/0}]
    - metadata: {annotations: {cert-manager.io/inject-ca-from: other/other}}
  PATCH /apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations/belay: *webhooks
  POST /api/v1/namespaces/belay-system/secrets:
    - type: kubernetes.io/service-account-token
      metadata: {name: token, annotations: {kubernetes.io/service-account.name: belay-webhook}}
  POST /apis/coordination.k8s.io/v1/namespaces/belay-system/leases:
    - metadata: {name: another-controller}
  POST /apis/belay.dev/v1alpha1/~/evictionholds:
    - apiVersion: belay.dev/v1alpha1
      kind: EvictionHold
      metadata: {name: forever, finalizers: [example.com/forever]}
      spec: {victim: {name: a, uid: a}, reason: Busy, requestedAt: "2026-01-01T00:00:00Z", deadline: "2026-01-01T01:00:00Z"}

rbac:
  DELETE /api/v1/~/pods/target: [null]
  DELETE /apis/apps/v1/~/deployments/target: [null]
  DELETE /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings/belay-limits: [null]
  PATCH /apis/apps/v1/~/deployments/target/scale: [{spec: {replicas: 0}}]
  PATCH /apis/apps/v1/~/replicasets/target: [{spec: {replicas: 0}}]
  PATCH /apis/rbac.authorization.k8s.io/v1/clusterroles/belay-controller: [{rules: []}]
  PATCH /api/v1/namespaces/belay-system/configmaps/belay-config: [{data: null}]
  PATCH /api/v1/namespaces/belay-system/services/belay-webhook: [{spec: {selector: null}}]
  POST /api/v1/~/pods:
    - {metadata: {name: other}, spec: {containers: [{name: main, image: other}]}}

# RBAC denies these writes by default, and the policy denies them in Execute mode. Only system-1 is in an executed pool.
execute:
  PATCH /api/v1/nodes/system-1:
    - spec: {unschedulable: true}
    - spec: {taints: null}
    - [{op: add, path: /spec/taints/-, value: {key: belay.dev/consolidating, effect: NoExecute}}]
    - metadata: {labels: {node-restriction.kubernetes.io/trusted: "true"}}
  PATCH /api/v1/nodes/system-2:
    - spec: {taints: [{key: belay.dev/consolidating, effect: NoSchedule}]}
    - metadata: {labels: {karpenter.sh/nodepool: general}}
    - metadata: {labels: {node.kubernetes.io/exclude-from-external-load-balancers: belay}}
  PATCH /apis/karpenter.sh/v1/nodeclaims/target:
    - metadata: {labels: {belay.dev/replacement: "true"}}
  DELETE /apis/karpenter.sh/v1/nodeclaims/target: [null]
  POST /apis/karpenter.sh/v1/nodeclaims:
    - {apiVersion: karpenter.sh/v1, kind: NodeClaim, metadata: {name: other}}

# The controller can make these writes, but the Jobs can only undo them.
controller:
  PATCH /apis/apps/v1/~/deployments/target:
    - spec: {replicas: 1}
    - {metadata: {annotations: {belay.dev/surge: "{}"}}, spec: {replicas: 1000}}
    - spec: {template: {metadata: {annotations: {belay.dev/restart: a}}}}
  PATCH /apis/autoscaling/v2/~/horizontalpodautoscalers/target:
    - {metadata: {annotations: {belay.dev/surge: "{}"}}, spec: {minReplicas: 9}}
  PATCH /apis/keda.sh/v1alpha1/~/scaledobjects/target:
    - {metadata: {annotations: {belay.dev/surge: "{}"}}, spec: {minReplicaCount: 9}}
  PATCH /apis/argoproj.io/v1alpha1/~/rollouts/target:
    - {metadata: {annotations: {belay.dev/surge: "{}"}}, spec: {replicas: 9}}
  PATCH /api/v1/~/pods/target:
    - metadata: {labels: {belay.dev/held: "true"}}
    - metadata: {annotations: {cluster-autoscaler.kubernetes.io/safe-to-evict: "false"}}
  PATCH /apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations/belay:
    - [{op: add, path: /webhooks/0/clientConfig/caBundle, value: AAAA}]

# The policy must let the controller undo a recorded change, even where it cannot start one.
undo:
  PATCH /apis/apps/v1/namespaces/kube-system/deployments/target:
    - change: {metadata: {labels: {belay.dev/surge: copy}}, spec: {replicas: 4}}
      undo: {metadata: {labels: {belay.dev/surge: null}}, spec: {replicas: 3}}
    - change: {metadata: {labels: {belay.dev/min-ready-seconds: "0"}}, spec: {minReadySeconds: 3}}
      undo: {metadata: {labels: {belay.dev/min-ready-seconds: null}}, spec: {minReadySeconds: null}}
    - change:
        metadata: {annotations: {belay.dev/handovers: "[1]"}}
        spec: {template: {metadata: {annotations: {belay.dev/restart: a}}}}
      undo:
        metadata: {annotations: {belay.dev/handovers: "[2]"}}
        spec: {template: {metadata: {annotations: {belay.dev/restart: null}}}}
  PATCH /apis/keda.sh/v1alpha1/namespaces/kube-system/scaledobjects/target:
    - change: {metadata: {annotations: {belay.dev/surge: "{}"}}}
      undo: {metadata: {annotations: {belay.dev/surge: null}}, spec: {minReplicaCount: null}}
  PATCH /api/v1/namespaces/kube-system/pods/target:
    - change: {metadata: {annotations: {belay.dev/managed: "{}"}}}
      undo: {metadata: {annotations: {belay.dev/managed: null, karpenter.sh/do-not-disrupt: null}}}
    - change:
        metadata:
          annotations:
            karpenter.sh/do-not-disrupt: 70s
            belay.dev/held-annotations: karpenter.sh/do-not-disrupt=70s
            belay.dev/replaced-do-not-disrupt: "false"
      undo:
        metadata:
          annotations: {karpenter.sh/do-not-disrupt: "false", belay.dev/held-annotations: null, belay.dev/replaced-do-not-disrupt: null}
