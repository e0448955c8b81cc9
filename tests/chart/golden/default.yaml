---
# Source: belay/templates/controller/poddisruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: belay-controller
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: controller
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
spec:
  maxUnavailable: 1
  # A replica that is not Ready protects no pods, so it must not block a drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: "belay"
      app.kubernetes.io/instance: "belay"
      app.kubernetes.io/component: controller
---
# Source: belay/templates/webhook/poddisruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: belay-webhook
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: webhook
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
spec:
  maxUnavailable: 1
  # A replica that is not Ready protects no pods, so it must not block a drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: "belay"
      app.kubernetes.io/instance: "belay"
      app.kubernetes.io/component: webhook
---
# Source: belay/templates/controller/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: belay-controller
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: controller
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
# Belay's pods request a token explicitly. Other pods that use this ServiceAccount get none.
automountServiceAccountToken: false
---
# Source: belay/templates/webhook/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: belay-webhook
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: webhook
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
# Belay's pods request a token explicitly. Other pods that use this ServiceAccount get none.
automountServiceAccountToken: false
---
# Source: belay/templates/config.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: belay-config
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
data:
  config.yaml: |
    evictionHold:
      enabled: true
      historyTTL: 1h
      excludedNamespaces: []
      ignoreEvictors: []
      ignoreRestarters: true
      doom:
        signalStability: 30s
        softSignals: false
        taints: []
        conditions: []
      scale:
        abandonAfter: 6m
      defaultPolicy:
        enabled: false
        namespaces: []
        handover: Restart
        trigger: OnEviction
        surgeReplicas: 1
        readinessDeadlineSeconds: 600
        onFailure: Release
    probe:
      enabled: true
      interval: 1m
    certs:
      mode: auto
      secretName: belay-ca
      dnsNames:
        - belay-webhook.belay-system.svc
        - belay-webhook-a.belay-system.svc
        - belay-webhook-b.belay-system.svc
    webhookConfigurations:
      validating: "belay"
      mutating: "belay"
    leaderElection:
      leaseName: belay-controller
      leaseDuration: 15s
      renewDeadline: 10s
      retryPeriod: 2s
    writesPerSecond: 20
---
# Source: belay/templates/controller/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: belay-controller
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: controller
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
rules:
  # Keeps the caBundle of the webhook configurations up to date.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingwebhookconfigurations, mutatingwebhookconfigurations]
    resourceNames: ["belay"]
    verbs: [get, list, watch, patch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch]
  # Finds namespaces that opt out with the belay.dev/ignore label.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get, list, watch]
  # Karpenter announces when a node terminates in an Event or on its NodeClaim. It can be installed after Belay.
  - apiGroups: [""]
    resources: [events]
    verbs: [list, watch]
  - apiGroups: [karpenter.sh]
    resources: [nodeclaims]
    verbs: [list, watch]
  # Eviction hold: the objects that determine whether an eviction is allowed.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  - apiGroups: [apps]
    resources: [deployments, replicasets]
    verbs: [get, list, watch]
  - apiGroups: [belay.dev]
    resources: [handoverpolicies, evictionholds]
    verbs: [get, list, watch]
  # The objects that control replica counts. KEDA and Argo Rollouts can be installed after Belay.
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [list, watch]
  - apiGroups: [keda.sh]
    resources: [scaledobjects]
    verbs: [list, watch]
  - apiGroups: [argoproj.io]
    resources: [rollouts]
    verbs: [list, watch]
  # Explains why a handover cannot work: a single-node volume, or an opted-in StatefulSet.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list, watch]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [list, watch]
  # Creates holds for evictions that do not reach the webhook, and deletes holds after historyTTL.
  - apiGroups: [belay.dev]
    resources: [evictionholds]
    verbs: [create, delete]
  - apiGroups: [belay.dev]
    resources: [evictionholds/status]
    verbs: [patch]
  # A cluster upgrade can enable the EvictionRequest API after Belay is installed.
  - apiGroups: [lifecycle.k8s.io]
    resources: [evictions]
    verbs: [list, watch]
  - apiGroups: [lifecycle.k8s.io]
    resources: [evictions/status]
    verbs: [patch]
  # Events are created in the namespace of the workload, or in `default` for a Node.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  # Reports in a policy's status that a quota has no room for the replacement pod.
  - apiGroups: [""]
    resources: [resourcequotas]
    verbs: [list, watch]
  # If a replacement pod is unschedulable, checks whether the held pod can be evicted.
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [list]
  # A handover changes a pod template annotation, minReadySeconds or the replica count, and records the change.
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [patch]
  # Deletes the empty ReplicaSet that a restart leaves, which `kubectl rollout undo` would otherwise select.
  - apiGroups: [apps]
    resources: [replicasets]
    verbs: [delete]
  # Evicts a detached pod after its replacement is available, because no controller deletes it.
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # A Scale handover changes the object that controls the replica count.
  - apiGroups: [argoproj.io]
    resources: [rollouts]
    verbs: [patch]
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [patch]
  - apiGroups: [keda.sh]
    resources: [scaledobjects]
    verbs: [patch]
  - apiGroups: [belay.dev]
    resources: [handoverpolicies/status]
    verbs: [patch]
  # Sets busy hints and deletion costs. Handovers label held pods, set their deletion cost or detach them.
  - apiGroups: [""]
    resources: [pods]
    verbs: [patch]
---
# Source: belay/templates/user-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: belay-view
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [belay.dev]
    resources: [handoverpolicies, evictionholds]
    verbs: [get, list, watch]
---
# Source: belay/templates/user-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: belay-edit
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  # EvictionHolds are omitted, so that users who can write policies cannot forge or release a hold.
  - apiGroups: [belay.dev]
    resources: [handoverpolicies]
    verbs: [create, update, patch, delete, deletecollection]
---
# Source: belay/templates/webhook/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: belay-webhook
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: webhook
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
rules:
  # The readiness check verifies the serving certificate against the live caBundle.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingwebhookconfigurations, mutatingwebhookconfigurations]
    resourceNames: ["belay"]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch]
  # Finds namespaces that opt out with the belay.dev/ignore label.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get, list, watch]
  # Karpenter announces when a node terminates in an Event or on its NodeClaim. It can be installed after Belay.
  - apiGroups: [""]
    resources: [events]
    verbs: [list, watch]
  - apiGroups: [karpenter.sh]
    resources: [nodeclaims]
    verbs: [list, watch]
  # Eviction hold: the objects that determine whether an eviction is allowed.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  - apiGroups: [apps]
    resources: [deployments, replicasets]
    verbs: [get, list, watch]
  - apiGroups: [belay.dev]
    resources: [handoverpolicies, evictionholds]
    verbs: [get, list, watch]
  # The objects that control replica counts. KEDA and Argo Rollouts can be installed after Belay.
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [list, watch]
  - apiGroups: [keda.sh]
    resources: [scaledobjects]
    verbs: [list, watch]
  - apiGroups: [argoproj.io]
    resources: [rollouts]
    verbs: [list, watch]
  # Explains why a handover cannot work: a single-node volume, or an opted-in StatefulSet.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list, watch]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [list, watch]
  # The replica that receives an eviction request records the hold.
  - apiGroups: [belay.dev]
    resources: [evictionholds]
    verbs: [create]
  # A later drain of the same pod reuses the name of the previous hold.
  - apiGroups: [belay.dev]
    resources: [evictionholds]
    verbs: [delete]
  # Records when the eviction was last requested, so that an abandoned handover can end.
  - apiGroups: [belay.dev]
    resources: [evictionholds/status]
    verbs: [patch]
---
# Source: belay/templates/controller/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: belay-controller
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: controller
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: belay-controller
subjects:
  - kind: ServiceAccount
    name: belay-controller
    namespace: "belay-system"
---
# Source: belay/templates/webhook/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: belay-webhook
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: webhook
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: belay-webhook
subjects:
  - kind: ServiceAccount
    name: belay-webhook
    namespace: "belay-system"
---
# Source: belay/templates/controller/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: belay-controller
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: controller
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
rules:
  # Creates and renews the CA.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [belay-ca]
    verbs: [get, list, watch, update]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  # The probe sends a dry-run eviction for a pod that does not exist.
  - apiGroups: [""]
    resources: [pods/eviction]
    resourceNames: [belay-canary]
    verbs: [create]
  # Leader election.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [belay-controller]
    verbs: [get, update]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
---
# Source: belay/templates/webhook/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: belay-webhook
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: webhook
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
rules:
  # Reads the CA to issue the serving certificate.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [belay-ca]
    verbs: [get, list, watch]
---
# Source: belay/templates/controller/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: belay-controller
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: controller
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: belay-controller
subjects:
  - kind: ServiceAccount
    name: belay-controller
    namespace: "belay-system"
---
# Source: belay/templates/webhook/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: belay-webhook
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: webhook
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: belay-webhook
subjects:
  - kind: ServiceAccount
    name: belay-webhook
    namespace: "belay-system"
---
# Source: belay/templates/webhook/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: belay-webhook
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: webhook
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: webhook
  ports:
    - name: https
      port: 443
      targetPort: https
      protocol: TCP
      appProtocol: https
---
# Source: belay/templates/webhook/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: belay-webhook-a
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: webhook
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: webhook
    belay.dev/standby: a
  ports:
    - name: https
      port: 443
      targetPort: https
      protocol: TCP
      appProtocol: https
---
# Source: belay/templates/webhook/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: belay-webhook-b
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: webhook
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: webhook
    belay.dev/standby: b
  ports:
    - name: https
      port: 443
      targetPort: https
      protocol: TCP
      appProtocol: https
---
# Source: belay/templates/controller/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: belay-controller
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: controller
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
spec:
  replicas: 2
  revisionHistoryLimit: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: "belay"
      app.kubernetes.io/instance: "belay"
      app.kubernetes.io/component: controller
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      # Remove an old replica only after the new one is Ready, so that the API server's calls do not fail.
      maxUnavailable: 0
  template:
    metadata:
      annotations:
        checksum/config: 8a625e48dd23a32a0fc709cc43f5a5ab7a8d47ea022bbcfda82a2dd5ad295adc
        kubectl.kubernetes.io/default-container: controller
      labels:
        app.kubernetes.io/component: controller
        app.kubernetes.io/instance: belay
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: belay
        app.kubernetes.io/part-of: belay
        app.kubernetes.io/version: 0.2.0
        helm.sh/chart: belay-0.2.0
    spec:
      serviceAccountName: belay-controller
      automountServiceAccountToken: true
      enableServiceLinks: false
      priorityClassName: system-cluster-critical
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      nodeSelector:
        kubernetes.io/os: linux
      # After SIGTERM, Belay serves for 10 s so that all API servers see the endpoint's removal, then drains connections.
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              app.kubernetes.io/component: controller
              app.kubernetes.io/instance: belay
              app.kubernetes.io/name: belay
          matchLabelKeys:
          - pod-template-hash
          maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
        - labelSelector:
            matchLabels:
              app.kubernetes.io/component: controller
              app.kubernetes.io/instance: belay
              app.kubernetes.io/name: belay
          matchLabelKeys:
          - pod-template-hash
          maxSkew: 1
          nodeTaintsPolicy: Honor
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
      containers:
        - name: controller
          image: "images.example.com/belay-dev/belay:0.2.0"
          imagePullPolicy: IfNotPresent
          args:
            - controller
            - --config
            - /etc/belay/config.yaml
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_UID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.uid
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # Used by `belay probe` when it is run in this pod with the pod's permissions.
            - name: BELAY_VALIDATING_CONFIGURATION
              value: "belay"
            - name: BELAY_WEBHOOK_PODS
              value: "app.kubernetes.io/component=webhook,app.kubernetes.io/instance=belay,app.kubernetes.io/name=belay"
            - name: BELAY_STANDBY_PODS
              value: "app.kubernetes.io/component=webhook,app.kubernetes.io/instance=belay,app.kubernetes.io/name=belay"
            - name: BELAY_ADMIN_LISTEN
              value: "0.0.0.0:8080"
            - name: BELAY_LOG
              value: "info"
            - name: BELAY_LOG_FORMAT
              value: "json"
          ports:
            - name: admin
              containerPort: 8080
              protocol: TCP
          # Allow 60 s for the initial lists in a large cluster. With failurePolicy Ignore, no request waits for this.
          startupProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 1
            failureThreshold: 60
          # Ready once the caches are synced, and removed from the Service within seconds if it cannot serve.
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 2
            failureThreshold: 2
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 20m
              memory: 48Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: config
              mountPath: /etc/belay
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: belay-config
---
# Source: belay/templates/webhook/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: belay-webhook
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: webhook
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
spec:
  replicas: 2
  revisionHistoryLimit: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: "belay"
      app.kubernetes.io/instance: "belay"
      app.kubernetes.io/component: webhook
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      # Remove an old replica only after the new one is Ready, so that the API server's calls do not fail.
      maxUnavailable: 0
  template:
    metadata:
      annotations:
        checksum/config: 8a625e48dd23a32a0fc709cc43f5a5ab7a8d47ea022bbcfda82a2dd5ad295adc
        kubectl.kubernetes.io/default-container: webhook
      labels:
        app.kubernetes.io/component: webhook
        app.kubernetes.io/instance: belay
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: belay
        app.kubernetes.io/part-of: belay
        app.kubernetes.io/version: 0.2.0
        belay.dev/supports-detach: "true"
        helm.sh/chart: belay-0.2.0
    spec:
      serviceAccountName: belay-webhook
      automountServiceAccountToken: true
      enableServiceLinks: false
      priorityClassName: system-cluster-critical
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      nodeSelector:
        kubernetes.io/os: linux
      # After SIGTERM, Belay serves for 10 s so that all API servers see the endpoint's removal, then drains connections.
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              app.kubernetes.io/component: webhook
              app.kubernetes.io/instance: belay
              app.kubernetes.io/name: belay
          matchLabelKeys:
          - pod-template-hash
          maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
        - labelSelector:
            matchLabels:
              app.kubernetes.io/component: webhook
              app.kubernetes.io/instance: belay
              app.kubernetes.io/name: belay
          matchLabelKeys:
          - pod-template-hash
          maxSkew: 1
          nodeTaintsPolicy: Honor
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
      containers:
        - name: webhook
          image: "images.example.com/belay-dev/belay:0.2.0"
          imagePullPolicy: IfNotPresent
          args:
            - webhook
            - --config
            - /etc/belay/config.yaml
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_UID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.uid
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: BELAY_LISTEN
              value: "0.0.0.0:8443"
            - name: BELAY_ADMIN_LISTEN
              value: "0.0.0.0:8080"
            - name: BELAY_LOG
              value: "info"
            - name: BELAY_LOG_FORMAT
              value: "json"
          ports:
            - name: https
              containerPort: 8443
              protocol: TCP
            - name: admin
              containerPort: 8080
              protocol: TCP
          # Allow 60 s for the initial lists in a large cluster. With failurePolicy Ignore, no request waits for this.
          startupProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 1
            failureThreshold: 60
          # Ready once the caches are synced, and removed from the Service within seconds if it cannot serve.
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 2
            failureThreshold: 2
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 20m
              memory: 48Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: config
              mountPath: /etc/belay
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: belay-config
---
# Source: belay/templates/admission/mutating.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: "belay"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: webhook
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
webhooks:
  # The caBundle is not rendered; see the ValidatingWebhookConfiguration.
  - name: pod.handover.belay.dev
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: belay-webhook
        namespace: "belay-system"
        path: /mutate/pods
        port: 443
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
        operations: [CREATE]
        scope: Namespaced
    matchPolicy: Equivalent
    sideEffects: None
    reinvocationPolicy: IfNeeded
    failurePolicy: Ignore
    timeoutSeconds: 2
    namespaceSelector:
      
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: NotIn
          values:
            - belay-system
            - kube-system
        - key: belay.dev/ignore
          operator: NotIn
          values: ["true"]
    matchConditions:
      # Handovers apply only to ReplicaSet pods, so skip the pods of Jobs, DaemonSets and StatefulSets, and mirror pods.
      - name: owned-by-replicaset
        expression: >-
          has(object.metadata.ownerReferences) && object.metadata.ownerReferences.exists(owner,
          owner.kind == "ReplicaSet" && owner.apiVersion.startsWith("apps/"))
---
# Source: belay/templates/admission/validating.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: "belay"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: webhook
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
webhooks:
  # The caBundle is not rendered. The controller or cert-manager's cainjector owns the field, and a rendered value, even
  # an empty one, would conflict with it.
  - name: eviction.hold.belay.dev
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: belay-webhook
        namespace: "belay-system"
        path: /validate/eviction
        port: 443
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods/eviction]
        operations: [CREATE]
        scope: Namespaced
    # Also matches policy/v1beta1 evictions, which Cluster Autoscaler sends.
    matchPolicy: Equivalent
    # Except in a dry run, a request can create an EvictionHold, which starts a handover or deletes an idle pod's owner.
    sideEffects: NoneOnDryRun
    failurePolicy: Ignore
    timeoutSeconds: 3
    # No objectSelector, because it would match the labels of the Eviction, which has none.
    namespaceSelector:
      
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: NotIn
          values:
            - belay-system
            - kube-system
        - key: belay.dev/ignore
          operator: NotIn
          values: ["true"]
  # Matches only self-probes, which check that evictions reach Belay through the same Service as the entry above.
  - name: canary.hold.belay.dev
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: belay-webhook
        namespace: "belay-system"
        path: /validate/canary
        port: 443
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods/eviction]
        operations: [CREATE]
        scope: Namespaced
    matchPolicy: Equivalent
    sideEffects: None
    # A failed call must never block the eviction of Belay's own pods.
    failurePolicy: Ignore
    timeoutSeconds: 3
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: In
          values:
            - "belay-system"
    matchConditions:
      - name: dry-run
        expression: has(request.dryRun) && request.dryRun
      - name: of-a-probe
        expression: has(object.metadata.annotations) && "belay.dev/probe" in object.metadata.annotations
  # Standby entry, served by half of the replicas. It holds the eviction if the first entry calls a crashed replica.
  - name: a.eviction.hold.belay.dev
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: belay-webhook-a
        namespace: "belay-system"
        path: /validate/eviction/standby
        port: 443
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods/eviction]
        operations: [CREATE]
        scope: Namespaced
    matchPolicy: Equivalent
    sideEffects: NoneOnDryRun
    failurePolicy: Ignore
    timeoutSeconds: 3
    namespaceSelector:
      
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: NotIn
          values:
            - belay-system
            - kube-system
        - key: belay.dev/ignore
          operator: NotIn
          values: ["true"]
  # Standby entry, served by half of the replicas. It holds the eviction if the first entry calls a crashed replica.
  - name: b.eviction.hold.belay.dev
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: belay-webhook-b
        namespace: "belay-system"
        path: /validate/eviction/standby
        port: 443
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods/eviction]
        operations: [CREATE]
        scope: Namespaced
    matchPolicy: Equivalent
    sideEffects: NoneOnDryRun
    failurePolicy: Ignore
    timeoutSeconds: 3
    namespaceSelector:
      
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: NotIn
          values:
            - belay-system
            - kube-system
        - key: belay.dev/ignore
          operator: NotIn
          values: ["true"]
  # Matches only dry runs in excluded namespaces, so that a dry-run drain warns about an opt-in that has no effect there.
  - name: dry-run.hold.belay.dev
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: belay-webhook
        namespace: "belay-system"
        path: /validate/eviction
        port: 443
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods/eviction]
        operations: [CREATE]
        scope: Namespaced
    matchPolicy: Equivalent
    sideEffects: NoneOnDryRun
    failurePolicy: Ignore
    timeoutSeconds: 3
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: In
          values:
            - kube-system
    matchConditions:
      # `kubectl drain --dry-run=server` sets the dry run only in the Eviction's deleteOptions.
      - name: belay.dev/dry-run
        expression: request.?dryRun.orValue(false) || size(object.?deleteOptions.?dryRun.orValue([])) > 0
---
# Source: belay/templates/admission/warnings.yaml
# Warns about belay.dev/ keys that have no effect. It never denies a request.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: belay-warnings
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [namespaces]
        operations: [CREATE, UPDATE]
      - apiGroups: [apps]
        apiVersions: [v1]
        resources: [deployments, statefulsets, daemonsets]
        operations: [CREATE, UPDATE]
      - apiGroups: [argoproj.io]
        apiVersions: [v1alpha1]
        resources: [rollouts]
        operations: [CREATE, UPDATE]
  matchConditions:
    - name: has-belay-key
      expression: >-
        [dyn(object).?metadata, dyn(object).?spec.?template.?metadata].exists(meta,
        meta.?labels.orValue({}).exists(key, key.startsWith("belay"))
        || meta.?annotations.orValue({}).exists(key, key.startsWith("belay")))
  variables:
    - name: isNamespace
      expression: request.resource.resource == "namespaces"
    - name: supportsHandover
      expression: request.resource.resource in ["deployments", "rollouts"]
    - name: isExcluded
      expression: >-
        !variables.isNamespace && (request.namespace in ["belay-system","kube-system"]
        || dyn(namespaceObject).metadata.?labels[?"belay.dev/ignore"].orValue("") == "true")
    # The keys that Belay reads or writes, by where they are set.
    - name: known
      expression: >-
        variables.isNamespace
        ? {"label": ["belay.dev/ignore"], "annotation": [], "pod template label": [], "pod template annotation": []}
        : {"label": ["belay.dev/surge", "belay.dev/min-ready-seconds"],
        "annotation": ["belay.dev/handover", "belay.dev/handovers", "belay.dev/surge", "belay.dev/deletion-cost"],
        "pod template label": [], "pod template annotation": ["belay.dev/restart"]}
    # The labels and annotations of the new and the old object, by where they are set.
    - name: versions
      expression: >-
        [dyn(object), oldObject == null ? dyn({}) : dyn(oldObject)].map(version, {
        "label": version.?metadata.?labels.orValue({}),
        "annotation": version.?metadata.?annotations.orValue({}),
        "pod template label": version.?spec.?template.?metadata.?labels.orValue({}),
        "pod template annotation": version.?spec.?template.?metadata.?annotations.orValue({})})
    # Only new and changed keys are checked, so that a controller does not get a warning for each update.
    - name: changed
      expression: >-
        {
        "label": variables.versions[0]["label"].filter(key, key.matches("^belay([.](dev|io))?/")
        && variables.versions[0]["label"][?key] != variables.versions[1]["label"][?key])
        , "annotation": variables.versions[0]["annotation"].filter(key, key.matches("^belay([.](dev|io))?/")
        && variables.versions[0]["annotation"][?key] != variables.versions[1]["annotation"][?key])
        , "pod template label": variables.versions[0]["pod template label"].filter(key, key.matches("^belay([.](dev|io))?/")
        && variables.versions[0]["pod template label"][?key] != variables.versions[1]["pod template label"][?key])
        , "pod template annotation": variables.versions[0]["pod template annotation"].filter(key, key.matches("^belay([.](dev|io))?/")
        && variables.versions[0]["pod template annotation"][?key] != variables.versions[1]["pod template annotation"][?key])
        }
    - name: unknown
      expression: >-
        ["label", "annotation", "pod template label", "pod template annotation"].map(place,
        variables.changed[place].filter(key, !(key in variables.known[place])).map(key, place + " " + string(key)).join(", "))
        .filter(text, text != "")
    # The new value of belay.dev/handover in lowercase, or "off" if it is unchanged.
    - name: handover
      expression: >-
        !variables.isNamespace && "belay.dev/handover" in variables.changed["annotation"]
        ? string(variables.versions[0]["annotation"]["belay.dev/handover"]).lowerAscii() : "off"
  validations:
    - expression: variables.unknown.size() == 0
      messageExpression: >-
        "belay: ignoring " + variables.unknown.join(", ") + "; check the spelling and location. Belay reads " +
        (variables.isNamespace ? "only the label belay.dev/ignore on a namespace"
        : "belay.dev/handover and belay.dev/deletion-cost in the workload's own metadata.annotations")
    - expression: >-
        !("belay.dev/handovers" in variables.changed["annotation"])
        || variables.versions[0]["annotation"]["belay.dev/handovers"].startsWith("[")
      message: "belay: the annotation belay.dev/handovers is Belay's record of restarts; to opt in, set belay.dev/handover"
    - expression: variables.handover in ["auto", "restart", "scale", "detach", "off"]
      message: "belay: the annotation belay.dev/handover has no effect, because its value is not Auto, Restart, Scale, Detach or Off"
    - expression: variables.handover == "off" || variables.supportsHandover
      message: "belay: the annotation belay.dev/handover has no effect, because only Deployments and Argo Rollouts support handovers"
    - expression: variables.handover == "off" || !variables.isExcluded
      messageExpression: >-
        "belay: the annotation belay.dev/handover has no effect, because Belay excludes namespace " + request.namespace
    - expression: >-
        !variables.isNamespace || !("belay.dev/ignore" in variables.changed["label"])
        || variables.versions[0]["label"]["belay.dev/ignore"] in ["true", "false"]
      message: "belay: the label belay.dev/ignore has no effect unless its value is true, in lowercase"
---
# Source: belay/templates/admission/warnings.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: belay-warnings
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
spec:
  policyName: belay-warnings
  validationActions: [Warn]
---
# Source: belay/templates/cleanup/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: belay-cleanup
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: cleanup
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-weight: "-10"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
automountServiceAccountToken: false
---
# Source: belay/templates/cleanup/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: belay-leftovers
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: leftovers
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-weight: "-10"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
automountServiceAccountToken: false
---
# Source: belay/templates/cleanup/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: belay-cleanup
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: cleanup
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
rules:
  # Removes the fields listed in belay.dev/managed, and waits until Belay's old pods have terminated.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, patch]
  # Restores replica counts that a handover raised.
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, list, patch]
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [get, list, patch]
  - apiGroups: [keda.sh]
    resources: [scaledobjects]
    verbs: [get, list, patch]
  - apiGroups: [argoproj.io]
    resources: [rollouts]
    verbs: [get, list, patch]
  # Deletes holds, so that they have no effect if Belay is enabled again.
  - apiGroups: [belay.dev]
    resources: [evictionholds]
    verbs: [list, delete]
  # Deletes the webhook configurations, so that the webhook stops modifying pods.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingwebhookconfigurations, mutatingwebhookconfigurations]
    resourceNames: ["belay"]
    verbs: [get, delete]
---
# Source: belay/templates/cleanup/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: belay-leftovers
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: leftovers
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
rules:
  # Removes the fields listed in belay.dev/managed, and waits until Belay's old pods have terminated.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, patch]
---
# Source: belay/templates/cleanup/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: belay-cleanup
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: cleanup
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: belay-cleanup
subjects:
  - kind: ServiceAccount
    name: belay-cleanup
    namespace: "belay-system"
---
# Source: belay/templates/cleanup/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: belay-leftovers
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: leftovers
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: belay-leftovers
subjects:
  - kind: ServiceAccount
    name: belay-leftovers
    namespace: "belay-system"
---
# Source: belay/templates/cleanup/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: belay-cleanup
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: cleanup
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
rules:
  # Waits for the controller's rollout.
  - apiGroups: [apps]
    resources: [deployments]
    resourceNames: [belay-controller]
    verbs: [get]
  # Scales the controller to zero.
  - apiGroups: [apps]
    resources: [deployments/scale]
    resourceNames: [belay-controller]
    verbs: [patch]
---
# Source: belay/templates/cleanup/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: belay-leftovers
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: leftovers
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
rules:
  # Waits for the controller's rollout.
  - apiGroups: [apps]
    resources: [deployments]
    resourceNames: [belay-controller]
    verbs: [get]
---
# Source: belay/templates/cleanup/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: belay-cleanup
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: cleanup
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: belay-cleanup
subjects:
  - kind: ServiceAccount
    name: belay-cleanup
    namespace: "belay-system"
---
# Source: belay/templates/cleanup/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: belay-leftovers
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: leftovers
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: belay-leftovers
subjects:
  - kind: ServiceAccount
    name: belay-leftovers
    namespace: "belay-system"
---
# Source: belay/templates/tests/probe.yaml
apiVersion: v1
kind: Pod
metadata:
  name: belay-probe-798bdaeb
  namespace: "belay-system"
  labels:
    app.kubernetes.io/component: probe
    app.kubernetes.io/instance: belay
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: belay
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: 0.2.0
    helm.sh/chart: belay-0.2.0
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "0"
spec:
  restartPolicy: Never
  serviceAccountName: belay-controller
  automountServiceAccountToken: true
  enableServiceLinks: false
  priorityClassName: system-cluster-critical
  securityContext:
    runAsNonRoot: true
    seccompProfile:
      type: RuntimeDefault
  nodeSelector:
    kubernetes.io/os: linux
  containers:
    - name: probe
      image: "images.example.com/belay-dev/belay:0.2.0"
      imagePullPolicy: IfNotPresent
      args:
        - probe
        # Several attempts detect intermittent failures. The command sends more if a Ready replica has not responded.
        - --attempts=10
      env:
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: BELAY_VALIDATING_CONFIGURATION
          value: "belay"
        - name: BELAY_LOG
          value: "info"
        - name: BELAY_LOG_FORMAT
          value: "json"
      resources:
        limits:
          memory: 256Mi
        requests:
          cpu: 20m
          memory: 48Mi
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop:
          - ALL
        readOnlyRootFilesystem: true
---
# Source: belay/templates/cleanup/job.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: belay-cleanup-b448851c
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: cleanup
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # Matches Helm's default timeout for hooks.
  activeDeadlineSeconds: 300
  backoffLimit: 3
  # Keeps a failed Job long enough to read its log. The next Job may have a different name and not replace it.
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        app.kubernetes.io/component: cleanup
        app.kubernetes.io/instance: belay
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: belay
        app.kubernetes.io/part-of: belay
        app.kubernetes.io/version: 0.2.0
        helm.sh/chart: belay-0.2.0
    spec:
      restartPolicy: Never
      serviceAccountName: belay-cleanup
      automountServiceAccountToken: true
      enableServiceLinks: false
      priorityClassName: system-cluster-critical
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      nodeSelector:
        kubernetes.io/os: linux
      containers:
        - name: cleanup
          image: "images.example.com/belay-dev/belay:0.2.0"
          imagePullPolicy: IfNotPresent
          args:
            - cleanup
            - --stop-controller
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: BELAY_CONTROLLER
              value: belay-controller
            - name: BELAY_MUTATING_CONFIGURATION
              value: "belay"
            # An environment variable instead of a flag, so that older images ignore it.
            - name: BELAY_AS_HOOK
              value: "true"
            - name: BELAY_LOG
              value: "info"
            - name: BELAY_LOG_FORMAT
              value: "json"
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 20m
              memory: 48Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
---
# Source: belay/templates/cleanup/job.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: belay-leftovers-c2724320
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: leftovers
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.2.0
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # Matches Helm's default timeout for hooks.
  activeDeadlineSeconds: 300
  backoffLimit: 3
  # Keeps a failed Job long enough to read its log. The next Job may have a different name and not replace it.
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        app.kubernetes.io/component: leftovers
        app.kubernetes.io/instance: belay
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: belay
        app.kubernetes.io/part-of: belay
        app.kubernetes.io/version: 0.2.0
        helm.sh/chart: belay-0.2.0
    spec:
      restartPolicy: Never
      serviceAccountName: belay-leftovers
      automountServiceAccountToken: true
      enableServiceLinks: false
      priorityClassName: system-cluster-critical
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      nodeSelector:
        kubernetes.io/os: linux
      containers:
        - name: leftovers
          image: "images.example.com/belay-dev/belay:0.2.0"
          imagePullPolicy: IfNotPresent
          args:
            - cleanup
            - --keep-handovers
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: BELAY_CONTROLLER
              value: belay-controller
            - name: BELAY_MUTATING_CONFIGURATION
              value: "belay"
            # An environment variable instead of a flag, so that older images ignore it.
            - name: BELAY_AS_HOOK
              value: "true"
            - name: BELAY_LOG
              value: "info"
            - name: BELAY_LOG_FORMAT
              value: "json"
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 20m
              memory: 48Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
