---
# Source: belay/templates/resourcequota.yaml
apiVersion: v1
kind: ResourceQuota
metadata:
  name: belay-priority
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
spec:
  scopeSelector:
    matchExpressions:
      - scopeName: PriorityClass
        operator: In
        values: ["system-cluster-critical"]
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
data:
  config.yaml: |
    evictionHold:
      enabled: true
      historyTTL: 72h
      excludedNamespaces: []
      ignoreEvictors: []
      ignoreRestarters: true
      pinnedPodsLast: true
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
        handover: Auto
        trigger: OnEviction
        surgeReplicas: 1
        readinessDeadlineSeconds: 600
        onFailure: Release
        maxDetachedPods: 10
        onBlocked: Release
    consolidation:
      coverage: Cluster
      deadline: 1m
      destinations: Cluster
      groupLabel: ""
      isolation: None
      minSavings: 0
      preferences: Auto
      search: Full
      spotToSpot: Auto
      zoneBudgets: []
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
    writesPerSecond: 100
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
rules:
  # Keeps the caBundle of the webhook configurations up to date.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingwebhookconfigurations, mutatingwebhookconfigurations]
    resourceNames: ["belay"]
    verbs: [get, list, watch, patch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch]
  # Finds namespaces that opt out or in with a label.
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
  # The default policy leaves a pod to its budget.
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [list, watch]
  # Explains why a handover cannot work: a single-node volume, or an opted-in StatefulSet.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list, watch]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [list, watch]
  # Labels old holds, and deletes them after historyTTL. A handover that starts before an eviction needs a new hold.
  - apiGroups: [belay.dev]
    resources: [evictionholds]
    verbs: [create, patch, delete]
  - apiGroups: [belay.dev]
    resources: [evictionholds/status]
    verbs: [patch]
  # Events are created in the namespace of the workload, or in `default` for a Node.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  # Shows whether a quota has room for the replacement pod.
  - apiGroups: [""]
    resources: [resourcequotas]
    verbs: [list, watch]
  - apiGroups: [belay.dev]
    resources: [handoverpolicies/status]
    verbs: [patch]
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
  # Removes that pod from its Services first, unless one has a Local traffic policy.
  - apiGroups: [""]
    resources: [services]
    verbs: [list]
  - apiGroups: [""]
    resources: [pods/status]
    verbs: [patch]
  # Wakes a ReplicaSet that creates no replacement.
  - apiGroups: [apps]
    resources: [replicasets/status]
    verbs: [patch]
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
  # Sets busy hints and deletion costs. Handovers label held pods, set their deletion cost or detach them.
  - apiGroups: [""]
    resources: [pods]
    verbs: [patch]
---
# Source: belay/templates/one-release.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: belay-only-one-release-per-cluster
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
rules:
  # The readiness check verifies the serving certificate against the live caBundle.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingwebhookconfigurations, mutatingwebhookconfigurations]
    resourceNames: ["belay"]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch]
  # Finds namespaces that opt out or in with a label.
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
  # The default policy leaves a pod to its budget.
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [list, watch]
  # A new pod gets a preStop sleep only if a Service selects it.
  - apiGroups: [""]
    resources: [services]
    verbs: [list, watch]
  # Explains why a handover cannot work: a single-node volume, or an opted-in StatefulSet.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list, watch]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [list, watch]
  # Finds pods with a local volume, which are evicted last.
  - apiGroups: [""]
    resources: [persistentvolumeclaims, persistentvolumes]
    verbs: [get]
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
        checksum/config: d7e9ff715b461ca254e29d27954bdbec8464cbc48a1c07c47de9f9438b5d823c
        kubectl.kubernetes.io/default-container: controller
      labels:
        app.kubernetes.io/component: controller
        app.kubernetes.io/instance: belay
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: belay
        app.kubernetes.io/part-of: belay
        app.kubernetes.io/version: 0.9.0
        helm.sh/chart: belay-0.9.0
    spec:
      serviceAccountName: belay-controller
      automountServiceAccountToken: true
      enableServiceLinks: false
      priorityClassName: "system-cluster-critical"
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
          image: "images.example.com/belay-dev/belay:0.9.0"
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
            - name: BELAY_STANDBY_PODS
              value: "app.kubernetes.io/component=webhook,app.kubernetes.io/instance=belay,app.kubernetes.io/name=belay"
            - name: BELAY_ADMIN_LISTEN
              value: "[::]:8080"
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
          # Ready once the caches are synced, and removed from the Service within seconds if it cannot serve. A slow
          # replica must remain, because it can be the last one.
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 2
            timeoutSeconds: 5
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
              cpu: 100m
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
        checksum/config: d7e9ff715b461ca254e29d27954bdbec8464cbc48a1c07c47de9f9438b5d823c
        kubectl.kubernetes.io/default-container: webhook
      labels:
        app.kubernetes.io/component: webhook
        app.kubernetes.io/instance: belay
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: belay
        app.kubernetes.io/part-of: belay
        app.kubernetes.io/version: 0.9.0
        helm.sh/chart: belay-0.9.0
    spec:
      serviceAccountName: belay-webhook
      automountServiceAccountToken: true
      enableServiceLinks: false
      priorityClassName: "system-cluster-critical"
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
          image: "images.example.com/belay-dev/belay:0.9.0"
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
              value: "[::]:8443"
            - name: BELAY_ADMIN_LISTEN
              value: "[::]:8080"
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
          # Ready once the caches are synced, and removed from the Service within seconds if it cannot serve. A slow
          # replica must remain, because it can be the last one.
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 2
            timeoutSeconds: 5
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
              cpu: 100m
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
  annotations:
    admissions.enforcer/disabled: "true"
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
        - key: openshift.io/run-level
          operator: NotIn
          values: ["0", "1"]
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
  annotations:
    admissions.enforcer/disabled: "true"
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
    matchPolicy: Equivalent
    timeoutSeconds: 3
    # Except in a dry run, a request can create an EvictionHold, which starts a handover or deletes an idle pod's owner.
    sideEffects: NoneOnDryRun
    failurePolicy: Ignore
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
        - key: openshift.io/run-level
          operator: NotIn
          values: ["0", "1"]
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
    timeoutSeconds: 3
    sideEffects: None
    # A failed call must never block the eviction of Belay's own pods.
    failurePolicy: Ignore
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
  # Keeps one replica of each component running during drains. Unlike a PodDisruptionBudget, its hold expires.
  - name: self.hold.belay.dev
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: belay-webhook
        namespace: "belay-system"
        path: /validate/self
        port: 443
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods/eviction]
        operations: [CREATE]
        scope: Namespaced
    matchPolicy: Equivalent
    timeoutSeconds: 3
    sideEffects: None
    failurePolicy: Ignore
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: In
          values:
            - "belay-system"
    matchConditions:
      # The namespace can be shared. A pod's name keeps 58 characters of its prefix.
      - name: of-a-replica
        expression: >-
          request.name.startsWith("belay-webhook")
          || request.name.startsWith("belay-controller")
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
    timeoutSeconds: 3
    sideEffects: NoneOnDryRun
    failurePolicy: Ignore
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
        - key: openshift.io/run-level
          operator: NotIn
          values: ["0", "1"]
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
    timeoutSeconds: 3
    sideEffects: NoneOnDryRun
    failurePolicy: Ignore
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
        - key: openshift.io/run-level
          operator: NotIn
          values: ["0", "1"]
---
# Source: belay/templates/admission/detached.yaml
# A ReplicaSet that deletes a pod just as Belay detaches it never observes that deletion, and creates no pod for five
# minutes. After a denial, it decides again without that pod.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: belay-detached
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE]}
  matchConditions:
    - name: by-replicaset-controller
      expression: request.userInfo.username == "system:serviceaccount:kube-system:replicaset-controller"
  validations:
    - expression: >-
        !("belay.dev/detached-from" in oldObject.metadata.?annotations.orValue({}))
        || !oldObject.metadata.?ownerReferences.orValue([]).exists(owner, owner.kind == "Deployment")
      message: "Belay has detached this pod from its ReplicaSet, and removes it itself; no action is needed"
      reason: Forbidden
---
# Source: belay/templates/admission/limits.yaml
# RBAC grants permissions on whole objects. This policy restricts Belay's ServiceAccounts to the writes that Belay makes.
# Every message starts with "Belay", by which the controller recognizes the policy of an earlier revision.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: belay-limits
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [UPDATE]}
      - {apiGroups: [""], apiVersions: [v1], resources: [pods/eviction, secrets], operations: [CREATE]}
      - {apiGroups: [""], apiVersions: [v1], resources: [secrets], operations: [UPDATE]}
      - {apiGroups: [apps], apiVersions: [v1], resources: [deployments, deployments/scale], operations: [UPDATE]}
      - {apiGroups: [apps], apiVersions: [v1], resources: [replicasets], operations: [DELETE]}
      - {apiGroups: [autoscaling], apiVersions: [v2], resources: [horizontalpodautoscalers], operations: [UPDATE]}
      - {apiGroups: [keda.sh], apiVersions: ["*"], resources: [scaledobjects], operations: [UPDATE]}
      - {apiGroups: [argoproj.io], apiVersions: ["*"], resources: [rollouts], operations: [UPDATE]}
      - {apiGroups: [coordination.k8s.io], apiVersions: [v1], resources: [leases], operations: [CREATE]}
      - {apiGroups: [belay.dev], apiVersions: ["*"], resources: [evictionholds], operations: [CREATE, UPDATE]}
      - apiGroups: [admissionregistration.k8s.io]
        apiVersions: [v1]
        resources: [validatingwebhookconfigurations, mutatingwebhookconfigurations]
        operations: [UPDATE]
      # Kubelets update pods/status often, so it is matched only if Belay can have permission for it.
      - {apiGroups: [""], apiVersions: [v1], resources: [pods/status], operations: [UPDATE]}
      - {apiGroups: [apps], apiVersions: [v1], resources: [replicasets/status], operations: [UPDATE]}
  matchConditions:
    - name: by-belay
      expression: "request.userInfo.username in [\"system:serviceaccount:belay-system:belay-controller\",\"system:serviceaccount:belay-system:belay-cleanup\",\"system:serviceaccount:belay-system:belay-leftovers\",\"system:serviceaccount:belay-system:belay-webhook\"]"
  variables:
    - name: resource
      expression: >-
        request.resource.resource + (request.?subResource.orValue("") == "" ? "" : "/" + request.subResource)
    - name: write
      expression: request.operation + " " + variables.resource
    # Untyped, because the expressions cover several kinds, and fields that future Kubernetes versions add.
    - name: old
      expression: dyn(oldObject)
    - name: new
      expression: dyn(object)
    - name: annotationsBefore
      expression: dyn(variables.old.metadata.?annotations.orValue({}))
    - name: annotationsAfter
      expression: dyn(variables.new.metadata.?annotations.orValue({}))
    - name: annotationsChanged
      expression: "(variables.annotationsAfter.filter(key, variables.annotationsAfter[?key] != variables.annotationsBefore[?key]) + variables.annotationsBefore.filter(key, !(key in variables.annotationsAfter)))"
    - name: labelsBefore
      expression: dyn(variables.old.metadata.?labels.orValue({}))
    - name: labelsAfter
      expression: dyn(variables.new.metadata.?labels.orValue({}))
    - name: labelsChanged
      expression: "(variables.labelsAfter.filter(key, variables.labelsAfter[?key] != variables.labelsBefore[?key]) + variables.labelsBefore.filter(key, !(key in variables.labelsAfter)))"
    - name: specBefore
      expression: dyn(variables.old.?spec.orValue({}))
    - name: specAfter
      expression: dyn(variables.new.?spec.orValue({}))
    - name: specChanged
      expression: "(variables.specAfter.filter(key, variables.specAfter[?key] != variables.specBefore[?key]) + variables.specBefore.filter(key, !(key in variables.specAfter)))"
    - name: statusBefore
      expression: dyn(variables.old.?status.orValue({}))
    - name: statusAfter
      expression: dyn(variables.new.?status.orValue({}))
    - name: statusChanged
      expression: "(variables.statusAfter.filter(key, variables.statusAfter[?key] != variables.statusBefore[?key]) + variables.statusBefore.filter(key, !(key in variables.statusAfter)))"
    - name: templateBefore
      expression: dyn(variables.old.spec.template.?metadata.orValue({}))
    - name: templateAfter
      expression: dyn(variables.new.spec.template.?metadata.orValue({}))
    - name: templateChanged
      expression: "(variables.templateAfter.filter(key, variables.templateAfter[?key] != variables.templateBefore[?key]) + variables.templateBefore.filter(key, !(key in variables.templateAfter)))"
    - name: templateAnnotationsBefore
      expression: dyn(variables.old.spec.template.?metadata.?annotations.orValue({}))
    - name: templateAnnotationsAfter
      expression: dyn(variables.new.spec.template.?metadata.?annotations.orValue({}))
    - name: templateAnnotationsChanged
      expression: "(variables.templateAnnotationsAfter.filter(key, variables.templateAnnotationsAfter[?key] != variables.templateAnnotationsBefore[?key]) + variables.templateAnnotationsBefore.filter(key, !(key in variables.templateAnnotationsAfter)))"
    - name: isController
      expression: request.userInfo.username == "system:serviceaccount:belay-system:belay-controller"
    - name: isInExecutedPool
      expression: >-
        string(variables.labelsBefore[?"karpenter.sh/nodepool"].orValue("")) in []
    # Whether the client can start a change. The Jobs, and the controller elsewhere, can only undo recorded changes.
    - name: mayStart
      expression: >-
        variables.isController && (variables.resource in ["nodes", "nodeclaims"] ? variables.isInExecutedPool
        : !(request.?namespace.orValue("") in ["belay-system","kube-system"]))
    - name: keys
      expression: "dyn({\"deployments\":{\"annotation belay.dev/handovers\":true,\"annotation belay.dev/surge\":true,\"label belay.dev/min-ready-seconds\":true,\"label belay.dev/surge\":true},\"horizontalpodautoscalers\":{\"annotation belay.dev/surge\":true},\"nodeclaims\":{\"annotation karpenter.sh/do-not-disrupt\":false,\"label belay.dev/replacement\":false},\"nodes\":{\"annotation karpenter.sh/do-not-disrupt\":false,\"label belay.dev/replacement\":false,\"label node.kubernetes.io/exclude-from-external-load-balancers\":false},\"pods\":{\"annotation belay.dev/busy-since\":false,\"annotation belay.dev/detached-from\":true,\"annotation belay.dev/detached-since\":true,\"annotation belay.dev/held-annotations\":true,\"annotation belay.dev/managed\":true,\"annotation belay.dev/replaced-do-not-disrupt\":true,\"annotation cluster-autoscaler.kubernetes.io/pod-scale-up-delay\":true,\"annotation cluster-autoscaler.kubernetes.io/safe-to-evict\":true,\"annotation controller.kubernetes.io/pod-deletion-cost\":true,\"annotation descheduler.alpha.kubernetes.io/prefer-no-eviction\":false,\"annotation karpenter.sh/do-not-disrupt\":false,\"label autoscaling.cast.ai/removal-disabled\":false,\"label belay.dev/busy\":false,\"label belay.dev/detached\":true,\"label belay.dev/held\":true,\"label spotinst.io/restrict-scale-down\":false},\"rollouts\":{\"annotation belay.dev/surge\":true,\"label belay.dev/surge\":true},\"scaledobjects\":{\"annotation belay.dev/surge\":true}})[?variables.resource].orValue({})"
    - name: extraKeys
      expression: "dyn(request.?namespace.orValue('') == 'kube-system' && variables.resource != 'pods/status' ? [] : [])"
    - name: hasRecord
      expression: >-
        variables.labelsBefore.exists(key, key.startsWith("belay.dev/") && ("label " + key) in variables.keys)
        || variables.annotationsBefore.exists(key, key.startsWith("belay.dev/") && ("annotation " + key) in variables.keys)
    - name: deniedKeys
      expression: >-
        variables.labelsChanged.filter(key, !(key in variables.extraKeys
        || variables.mayStart && variables.keys[?("label " + key)].orValue(false)
        || variables.hasRecord && ("label " + key) in variables.keys && key in variables.labelsBefore
        && (key.startsWith("belay.dev/") || !(key in variables.labelsAfter))
        )).map(key, "label " + string(key))
        + variables.annotationsChanged.filter(key, !(key in variables.extraKeys
        || variables.mayStart && variables.keys[?("annotation " + key)].orValue(false)
        || variables.hasRecord && ("annotation " + key) in variables.keys && key in variables.annotationsBefore
        && (key.startsWith("belay.dev/") || !(key in variables.annotationsAfter))
        )).map(key, "annotation " + string(key))
    # A handover sets do-not-disrupt to a duration. It renews its own value, records any other, and never replaces "true".
    - name: doNotDisruptBefore
      expression: variables.annotationsBefore[?"karpenter.sh/do-not-disrupt"]
    - name: doNotDisruptAfter
      expression: variables.annotationsAfter[?"karpenter.sh/do-not-disrupt"]
    - name: hasLease
      expression: >-
        ("karpenter.sh/do-not-disrupt=" + string(variables.doNotDisruptBefore.orValue("")))
        in string(variables.annotationsBefore[?"belay.dev/held-annotations"].orValue("")).split(",")
    - name: leases
      expression: >-
        variables.resource == "pods" && variables.mayStart && true
        && string(variables.doNotDisruptAfter.orValue("")).matches("^[0-9]+s$")
        && variables.doNotDisruptBefore.orValue("") != "true"
        && (variables.hasLease || variables.doNotDisruptBefore == variables.annotationsAfter[?"belay.dev/replaced-do-not-disrupt"])
    - name: restores
      expression: >-
        variables.resource == "pods" && variables.hasLease && variables.doNotDisruptAfter.orValue("") != "true"
        && variables.doNotDisruptAfter == variables.annotationsBefore[?"belay.dev/replaced-do-not-disrupt"]
    # The keys that Belay changes on objects that it otherwise does not modify.
    - name: exceptions
      expression: >-
        (variables.isController && variables.resource == "pods" && request.namespace == "belay-system"
        ? ["label belay.dev/standby"] : [])
        + (variables.resource == "nodes" && "belay.dev/replacement" in variables.labelsBefore
        ? ["annotation belay.dev/replacement-finished"] : [])
        + (variables.resource == "nodes"
        && variables.labelsBefore[?"node.kubernetes.io/exclude-from-external-load-balancers"].orValue("") == "belay"
        ? ["label node.kubernetes.io/exclude-from-external-load-balancers"] : [])
        + (variables.isController && variables.resource == "evictionholds" ? ["label belay.dev/archived"] : [])
        + (variables.leases || variables.restores ? ["annotation karpenter.sh/do-not-disrupt"] : [])
    - name: countField
      expression: >-
        {"deployments": "replicas", "rollouts": "replicas", "horizontalpodautoscalers": "minReplicas",
        "scaledobjects": "minReplicaCount"}[?variables.resource].orValue("")
    - name: countAfter
      expression: 'int(variables.specAfter[?variables.countField].orValue(variables.resource == "scaledobjects" ? 0 : 1))'
    - name: ownersAfter
      expression: variables.new.metadata.?ownerReferences.orValue([])
    - name: controllerAfter
      expression: variables.ownersAfter.filter(owner, owner.?controller.orValue(false))
    - name: countBefore
      expression: 'int(variables.specBefore[?variables.countField].orValue(variables.resource == "scaledobjects" ? 0 : 1))'
    - name: ownersBefore
      expression: variables.old.metadata.?ownerReferences.orValue([])
    - name: controllerBefore
      expression: variables.ownersBefore.filter(owner, owner.?controller.orValue(false))
    - name: mayScale
      expression: variables.mayStart && true
    # The controller also rolls back a stuck restart after Restart was disabled or the namespace was excluded.
    - name: mayRestart
      expression: >-
        variables.mayStart && true
        || variables.isController && "belay.dev/handovers" in variables.annotationsBefore
    # A Detach handover moves a pod from its ReplicaSet to that ReplicaSet's Deployment. A ReplicaSet's name starts with
    # the name of its Deployment.
    - name: detaches
      expression: >-
        variables.mayStart && true && "belay.dev/detached-from" in variables.annotationsAfter
        && variables.controllerBefore.exists(set, set.apiVersion == "apps/v1" && set.kind == "ReplicaSet"
        && variables.controllerAfter.exists(owner, owner.apiVersion == "apps/v1" && owner.kind == "Deployment"
        && set.name.startsWith(owner.name + "-")))
    - name: returns
      expression: >-
        ("belay.dev/detached" in variables.labelsBefore || "belay.dev/detached-from" in variables.annotationsBefore)
        && variables.controllerBefore.exists(owner, owner.apiVersion == "apps/v1" && owner.kind == "Deployment"
        && variables.controllerAfter.all(set, set.apiVersion == "apps/v1" && set.kind == "ReplicaSet"
        && set.name.startsWith(owner.name + "-")))
    # A detached pod leaves its Services. Belay sets its Ready condition to False, and reverts only that.
    - name: conditionsBefore
      expression: variables.statusBefore.?conditions.orValue([])
    - name: isMadeUnreadyBefore
      expression: >-
        variables.conditionsBefore.exists(condition, condition.type == "Ready" && condition.status == "False"
        && condition.?reason.orValue("") == "BelayHandover")
    - name: isReadyBefore
      expression: variables.conditionsBefore.exists(condition, condition.type == "Ready" && condition.status == "True")
    - name: conditionsAfter
      expression: variables.statusAfter.?conditions.orValue([])
    - name: isMadeUnreadyAfter
      expression: >-
        variables.conditionsAfter.exists(condition, condition.type == "Ready" && condition.status == "False"
        && condition.?reason.orValue("") == "BelayHandover")
    - name: isReadyAfter
      expression: variables.conditionsAfter.exists(condition, condition.type == "Ready" && condition.status == "True")
    - name: setsReady
      expression: >-
        variables.isController && size(variables.conditionsAfter) == size(variables.conditionsBefore)
        && variables.conditionsAfter.filter(condition, condition.type != "Ready")
        == variables.conditionsBefore.filter(condition, condition.type != "Ready")
        && (variables.isMadeUnreadyBefore && variables.isReadyAfter
        || variables.isReadyBefore && variables.isMadeUnreadyAfter && variables.mayStart
        && "belay.dev/detached-from" in variables.annotationsBefore
        && variables.controllerBefore.exists(owner, owner.kind == "Deployment"))
  validations:
    # The keys of the CA's Secret are exempt, so that another tool's webhook cannot block the renewal of the CA.
    - expression: >-
        request.operation != "UPDATE" || variables.resource == "secrets"
        || variables.deniedKeys.all(key, key in variables.exceptions)
      messageExpression: >-
        "Belay may not change the " + variables.deniedKeys.join(", ") +
        "; if a mutating webhook sets the key, add it to the Helm value admissionPolicy.extraKeys"
      message: "Belay may not change these labels or annotations"
      reason: Forbidden
    - expression: >-
        request.operation != "UPDATE" || variables.specChanged.all(key, key == variables.countField || key in
        {"deployments": ["minReadySeconds", "template"], "deployments/scale": ["replicas"], "nodes": ["taints"]}[?variables.resource].orValue([]))
      message: "Belay may not change this field of the spec; if a mutating webhook made the change, exclude Belay from it or set admissionPolicy.limits=false"
      reason: Forbidden
    - expression: >-
        request.operation != "UPDATE" || variables.statusChanged.all(key,
        variables.resource == "pods/status" && key == "nominatedNodeName"
        && (variables.isController && false || !(key in variables.statusAfter))
        || variables.resource == "pods/status" && key == "conditions" && variables.setsReady
        || variables.resource == "replicasets/status" && key == "observedGeneration" && !(key in variables.statusAfter))
      message: "Belay may not change this field of the status"
      reason: Forbidden
    - expression: >-
        request.operation != "UPDATE" || variables.new.metadata.?finalizers == variables.old.metadata.?finalizers && (
        variables.ownersAfter == variables.ownersBefore
        || variables.resource == "pods" && (variables.detaches || variables.returns)
        && variables.ownersAfter.filter(owner, !owner.?controller.orValue(false))
        == variables.ownersBefore.filter(owner, !owner.?controller.orValue(false)))
      message: "Belay may not change owners or finalizers, except to detach a pod from its ReplicaSet and to return it"
      reason: Forbidden
    - expression: >-
        request.operation != "UPDATE" || variables.new.metadata.?generateName == variables.old.metadata.?generateName
      message: "Belay may not change generateName"
      reason: Forbidden
    # The record of a workload with an autoscaler is on the autoscaler, so the controller needs none to lower `replicas`.
    - expression: >-
        request.operation != "UPDATE" || variables.countField == "" || variables.countAfter == variables.countBefore
        || (variables.countAfter > variables.countBefore
        ? variables.mayScale && "belay.dev/surge" in variables.annotationsAfter
        : (variables.countAfter > 0 || variables.countField != "replicas")
        && ("belay.dev/surge" in variables.annotationsBefore || "belay.dev/surge" in variables.labelsBefore
        || variables.mayScale && variables.countField == "replicas"))
      message: "Belay may change a replica count only to start or end a surge, and never scales a workload to zero"
      reason: Forbidden
    - expression: >-
        variables.write != "UPDATE deployments" || !("minReadySeconds" in variables.specChanged)
        || (variables.mayRestart || "belay.dev/min-ready-seconds" in variables.labelsBefore)
        && variables.specAfter.?minReadySeconds.orValue(0) <= 3 && variables.specBefore.?minReadySeconds.orValue(0) <= 3
      message: "Belay may change minReadySeconds only between 0 and 3, during a restart"
      reason: Forbidden
    - expression: >-
        variables.write != "UPDATE deployments" || !("template" in variables.specChanged)
        || variables.mayRestart && variables.new.spec.template.spec == variables.old.spec.template.spec
        && variables.templateChanged.all(key, key == "annotations")
        && variables.templateAnnotationsChanged.all(key, key == "belay.dev/restart" || key in variables.extraKeys)
      message: "Belay may change only the belay.dev/restart annotation in the pod template, for a Restart handover; if a mutating webhook made the change, exclude Belay from it or set admissionPolicy.limits=false"
      reason: Forbidden
    - expression: >-
        variables.write != "UPDATE deployments/scale" || variables.specAfter.?replicas.orValue(0) == 0
        && request.namespace == "belay-system" && request.name == "belay-controller"
      message: "Belay may use the scale subresource only to stop its controller"
      reason: Forbidden
    # Entries are compared by name, because a strategic merge patch can reorder them.
    - expression: >-
        !variables.resource.endsWith("webhookconfigurations")
        || size(variables.new.?webhooks.orValue([])) == size(variables.old.?webhooks.orValue([]))
        && variables.new.?webhooks.orValue([]).all(entry, variables.old.webhooks.exists(old, old.name == entry.name
        && (entry.filter(key, entry[?key] != old[?key]) + old.filter(key, !(key in entry))).all(key, key == "clientConfig")
        && (entry.clientConfig.filter(key, entry.clientConfig[?key] != old.clientConfig[?key]) + old.clientConfig.filter(key, !(key in entry.clientConfig))).all(key, key == "caBundle")))
      message: "Belay may change only the caBundle in a webhook configuration; if a mutating webhook made the change, exclude Belay from it or set admissionPolicy.limits=false"
      reason: Forbidden
    # A policy cannot read the pod of an eviction, so it cannot require that the pod is detached.
    - expression: >-
        variables.write != "CREATE pods/eviction"
        || request.namespace == "belay-system" && request.name == "belay-canary"
        || variables.mayStart && variables.new.?deleteOptions.?preconditions.?uid.hasValue()
      message: "Belay may evict a pod only by its UID, and in an excluded namespace only to remove its node"
      reason: Forbidden
    # Kubernetes would fill a Secret of another type with the token of any ServiceAccount in the namespace.
    - expression: >-
        variables.write != "CREATE secrets"
        || variables.new.metadata.name == "belay-ca" && variables.new.type == "kubernetes.io/tls"
      message: "Belay may create only the Secret of its CA"
      reason: Forbidden
    - expression: >-
        variables.resource != "secrets" || !variables.new.?immutable.orValue(false)
        && (request.operation == "UPDATE" || size(variables.new.metadata.?finalizers.orValue([])) == 0)
      message: "Belay may not make the Secret of its CA immutable, or create it with finalizers"
      reason: Forbidden
    - expression: variables.write != "CREATE leases" || variables.new.metadata.name == "belay-controller"
      message: "Belay may create only the Lease of its controller"
      reason: Forbidden
    - expression: variables.write != "CREATE evictionholds" || size(variables.new.metadata.?finalizers.orValue([])) == 0
      message: "Belay may not create an EvictionHold with finalizers"
      reason: Forbidden
    - expression: >-
        request.operation != "DELETE"
        || variables.resource == "replicasets" && variables.old.spec.replicas == 0
        && !(request.namespace in ["kube-system", "belay-system"])
        || variables.resource == "nodeclaims" && (variables.mayStart || variables.hasRecord)
        || variables.mayStart && variables.resource in dyn({})[?request.resource.group].orValue([])
      message: "Belay may delete only empty ReplicaSets, the owners of idle pods, its replacement NodeClaims and those of consolidation.executeNodePools"
      reason: Forbidden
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
        ? {"label": ["belay.dev/ignore", "belay.dev/protect"], "annotation": [], "pod template label": [], "pod template annotation": []}
        : {"label": ["belay.dev/surge", "belay.dev/min-ready-seconds"],
        "annotation": ["belay.dev/handover", "belay.dev/handovers", "belay.dev/surge", "belay.dev/deletion-cost", "belay.dev/accept-findings"],
        "pod template label": [], "pod template annotation": ["belay.dev/restart", "belay.dev/accept-findings"]}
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
    # A pod template can only opt out.
    - name: optsOut
      expression: >-
        string(variables.versions[0]["pod template annotation"][?"belay.dev/handover"].orValue("")).lowerAscii() == "off"
    - name: unknown
      expression: >-
        ["label", "annotation", "pod template label", "pod template annotation"].map(place,
        variables.changed[place].filter(key, !(key in variables.known[place])
        && !(place == "pod template annotation" && key == "belay.dev/handover" && variables.optsOut)).map(key, place + " " + string(key)).join(", "))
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
        (variables.isNamespace ? "only the labels belay.dev/ignore and belay.dev/protect on a namespace"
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
    - expression: >-
        !variables.isNamespace || !("belay.dev/protect" in variables.changed["label"])
        || variables.versions[0]["label"]["belay.dev/protect"] in ["true", "false"]
      message: "belay: the label belay.dev/protect has no effect unless its value is true, in lowercase"
---
# Source: belay/templates/admission/detached.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: belay-detached
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
spec:
  policyName: belay-detached
  validationActions: [Deny]
---
# Source: belay/templates/admission/limits.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: belay-limits
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
spec:
  policyName: belay-limits
  validationActions: [Deny]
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-weight: "-10"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    argocd.argoproj.io/hook: Skip
automountServiceAccountToken: false
---
# Source: belay/templates/cleanup/hooks-applied.yaml
# Helm deletes this ConfigMap immediately, because it is the last hook. Argo CD skips it. It remains only if a tool such
# as kubectl applies hooks like other objects. That tool also starts the uninstall Job, which then does nothing.
apiVersion: v1
kind: ConfigMap
metadata:
  name: belay-hooks-applied
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "100"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    argocd.argoproj.io/hook: Skip
data:
  applied: "true"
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
rules:
  # Removes the fields listed in belay.dev/managed, and returns detached pods.
  - apiGroups: [""]
    resources: [pods]
    verbs: [patch]
  # Restores the replica counts and minReadySeconds that a handover raised.
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [patch]
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [patch]
  - apiGroups: [keda.sh]
    resources: [scaledobjects]
    verbs: [patch]
  - apiGroups: [argoproj.io]
    resources: [rollouts]
    verbs: [patch]
  # Finds Belay's records, and waits until Belay's old pods have terminated.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, list]
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [get, list]
  - apiGroups: [keda.sh]
    resources: [scaledobjects]
    verbs: [get, list]
  - apiGroups: [argoproj.io]
    resources: [rollouts]
    verbs: [get, list]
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    argocd.argoproj.io/hook: Skip
rules:
  # Removes the fields listed in belay.dev/managed, and returns detached pods.
  - apiGroups: [""]
    resources: [pods]
    verbs: [patch]
  # Finds Belay's records, and waits until Belay's old pods have terminated.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    argocd.argoproj.io/hook: Skip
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    argocd.argoproj.io/hook: Skip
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    argocd.argoproj.io/hook: Skip
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: belay-leftovers
subjects:
  - kind: ServiceAccount
    name: belay-leftovers
    namespace: "belay-system"
---
# Source: belay/templates/probe.yaml
apiVersion: v1
kind: Pod
metadata:
  name: belay-probe-8cb2602d
  namespace: "belay-system"
  labels:
    app.kubernetes.io/component: probe
    app.kubernetes.io/instance: belay
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: belay
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: 0.9.0
    helm.sh/chart: belay-0.9.0
    sidecar.istio.io/inject: "false"
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "0"
    linkerd.io/inject: disabled
spec:
  restartPolicy: Never
  serviceAccountName: belay-controller
  automountServiceAccountToken: true
  enableServiceLinks: false
  priorityClassName: "system-cluster-critical"
  securityContext:
    runAsNonRoot: true
    seccompProfile:
      type: RuntimeDefault
  nodeSelector:
    kubernetes.io/os: linux
  containers:
    - name: probe
      image: "images.example.com/belay-dev/belay:0.9.0"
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
          cpu: 100m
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
  name: belay-cleanup-0456f61f
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: cleanup
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  activeDeadlineSeconds: 300
  backoffLimit: 3
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        app.kubernetes.io/component: cleanup
        app.kubernetes.io/instance: belay
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: belay
        app.kubernetes.io/part-of: belay
        app.kubernetes.io/version: 0.9.0
        helm.sh/chart: belay-0.9.0
        sidecar.istio.io/inject: "false"
      annotations:
        linkerd.io/inject: disabled
    spec:
      restartPolicy: Never
      serviceAccountName: belay-cleanup
      automountServiceAccountToken: true
      enableServiceLinks: false
      priorityClassName: "system-cluster-critical"
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      nodeSelector:
        kubernetes.io/os: linux
      containers:
        - name: cleanup
          image: "images.example.com/belay-dev/belay:0.9.0"
          imagePullPolicy: IfNotPresent
          args:
            - cleanup
            - --as-hook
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
            - name: BELAY_HOOKS_APPLIED
              valueFrom:
                configMapKeyRef: {name: belay-hooks-applied, key: applied, optional: true}
            - name: BELAY_LOG
              value: "info"
            - name: BELAY_LOG_FORMAT
              value: "json"
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 100m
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
  name: belay-leftovers-f32bc5e0
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: leftovers
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    argocd.argoproj.io/hook: Skip
    helm.sh/hook-output-log-policy: hook-failed
spec:
  activeDeadlineSeconds: 300
  backoffLimit: 3
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        app.kubernetes.io/component: leftovers
        app.kubernetes.io/instance: belay
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: belay
        app.kubernetes.io/part-of: belay
        app.kubernetes.io/version: 0.9.0
        helm.sh/chart: belay-0.9.0
        sidecar.istio.io/inject: "false"
      annotations:
        linkerd.io/inject: disabled
    spec:
      restartPolicy: Never
      serviceAccountName: belay-leftovers
      automountServiceAccountToken: true
      enableServiceLinks: false
      priorityClassName: "system-cluster-critical"
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      nodeSelector:
        kubernetes.io/os: linux
      containers:
        - name: leftovers
          image: "images.example.com/belay-dev/belay:0.9.0"
          imagePullPolicy: IfNotPresent
          args:
            - cleanup
            - --as-hook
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
            - name: BELAY_LOG
              value: "info"
            - name: BELAY_LOG_FORMAT
              value: "json"
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 100m
              memory: 48Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
---
# Source: belay/templates/probe.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: belay-startup-check-352db709
  namespace: "belay-system"
  labels:
    app.kubernetes.io/name: "belay"
    app.kubernetes.io/instance: "belay"
    app.kubernetes.io/component: probe
    app.kubernetes.io/part-of: belay
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: belay-0.9.0
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-weight: "10"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    argocd.argoproj.io/hook: Skip
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # The command has already retried if it exits with one of these codes.
  activeDeadlineSeconds: 300
  backoffLimit: 3
  ttlSecondsAfterFinished: 86400
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes: {operator: In, values: [1,2,3]}
  template:
    metadata:
      labels:
        app.kubernetes.io/component: probe
        app.kubernetes.io/instance: belay
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: belay
        app.kubernetes.io/part-of: belay
        app.kubernetes.io/version: 0.9.0
        helm.sh/chart: belay-0.9.0
        sidecar.istio.io/inject: "false"
      annotations:
        linkerd.io/inject: disabled
    spec:
      restartPolicy: Never
      serviceAccountName: belay-controller
      automountServiceAccountToken: true
      enableServiceLinks: false
      priorityClassName: "system-cluster-critical"
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      nodeSelector:
        kubernetes.io/os: linux
      containers:
        - name: probe
          image: "images.example.com/belay-dev/belay:0.9.0"
          imagePullPolicy: IfNotPresent
          args:
            - probe
            # Several attempts detect intermittent failures. The command sends more if a Ready replica has not responded.
            - --attempts=10
            - --wait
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
              cpu: 100m
              memory: 48Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
