# Values of the Belay chart. The comment above a key is its documentation: the table in README.md is made from it.
# A key without a value has its default; of resources, priority, node selector, spread, security contexts and the dashboard's
# labels it means none.

# Replaces the chart's name in object names.
nameOverride: ""
# Replaces the whole prefix of object names (at most 52 characters, so that the longest suffix still fits).
fullnameOverride: ""
# Labels added to every object of the chart and to the pods.
commonLabels: {}

image:
  # Host of the image registry. No image is published, so a first installation needs this, another repository, or `pullPolicy: Never`.
  registry: ""
  # Repository of the image within the registry.
  repository: belay-dev/belay
  # Tag of the image; empty means the chart's `appVersion`.
  tag: ""
  # Digest of the image (`sha256:…`); where set it wins over the tag.
  digest: ""
  # When the kubelet pulls the image.
  pullPolicy: IfNotPresent
# Secrets in the release namespace with which the image is pulled, as `[{name: …}]`.
imagePullSecrets: []

# Labels a node must have, for all pods of the chart; a component's own `nodeSelector` is laid over it.
nodeSelector: {}
# Taints that all pods of the chart tolerate, besides a component's own.
tolerations: []
# Affinity of all pods of the chart; a kind of it that a component has too, such as `nodeAffinity`, is the component's.
affinity: {}
# Further objects of the release, as they are written here (no templates), e.g. a ResourceQuota or a FlowSchema.
extraObjects: []

# What the program logs: a level (`error`, `warn`, `info`, `debug`, `trace`) or a filter such as `info,belay::webhook=debug`.
logLevel: info
# Form of the log lines: `json` for log collectors, `text` for people.
logFormat: json
# Address the servers listen on in their pods; `[::]` for a cluster that has IPv6 only.
bindAddress: 0.0.0.0
# Port of the plain HTTP server for `/livez`, `/readyz` and `/metrics`.
adminPort: 8080
# Upper bound of API writes a second, of all capabilities together, for each replica on its own.
writesPerSecond: 20

crds:
  # Install and upgrade the CustomResourceDefinitions with the release. Switch off where they are managed apart (`belay crds` prints them).
  enabled: true
  # Keep the CustomResourceDefinitions, and with them every HandoverPolicy, when the release is uninstalled.
  keep: true
  # Annotations of the CustomResourceDefinitions, e.g. `argocd.argoproj.io/sync-options: Delete=false`.
  annotations: {}

rbac:
  # Create roles and bindings, each with just what the enabled capabilities need.
  create: true
  # Let the cluster's `view`, `edit` and `admin` roles read Belay's objects, and `edit` and `admin` write HandoverPolicies.
  aggregateToUserRoles: true
  # Where Karpenter runs, such as `kube-system`: for plans the controller may then read instance types and prices from its metrics. That takes `get` on `pods/proxy` for all pods of that namespace, so it is granted only when asked for, and not with `consolidation.instanceTypes`.
  karpenterNamespace: ""

evictionHold:
  # The eviction hold: an eviction of a protected pod is refused (429, which drainers retry) until its replacement serves or the deadline passes.
  enabled: true
  # How long a finished EvictionHold stays readable before it is deleted.
  historyTTL: 1h
  # Namespaces where nothing is held and neither hint nor deletion cost is written, besides the release namespace and `kube-system`, where nothing ever is. The API server does not even call Belay for them.
  excludedNamespaces: []
  # Users whose evictions always pass, e.g. `system:serviceaccount:argo-rollouts:argo-rollouts`; a trailing `*` matches a prefix.
  ignoreEvictors: []
  # Let evictions of protected pods pass that empty no node: those by the Vertical Pod Autoscaler's updater and by Argo Rollouts (`restartAt`), which have pods made anew where they are. Busy pods are held from them all the same.
  ignoreRestarters: true
  doom:
    # How long a node has to be about to go, without a break, for a handover to begin by itself (`trigger: OnDoom`), from 1s to 10m. A node whose signal carries a notice is not waited for.
    signalStability: 30s
    # Let signals that come and go and may mean nothing (`DeletionCandidateOfClusterAutoscaler`) begin handovers of `handover: Scale`. They never restart anything.
    softSignals: false
    # Taints that say that a node is about to go, beside those that Belay knows, as `[{key: …, notice: 45s}]`; `notice`, where the node then goes by itself, is how long its pods may be held from when the taint is seen. One that Belay knows means what you say here.
    taints: []
    # Types of node conditions that say so while they are true, e.g. `KernelDeadlock`.
    conditions: []
  scale:
    # Whether workloads may be handed over by `handover: Scale`. Off, the controller may patch no autoscalers and Rollouts, and no pods of yours unless busy hints or deletion costs are on.
    enabled: true
    # A pod's drain is over when nobody has asked for its eviction for so long, by Restart as by Scale: added replicas are put back, and the next request is held anew. At least `4m30s`: Cluster Autoscaler asks again after a pause of 3 minutes.
    abandonAfter: 6m
  defaultPolicy:
    # Cover Deployments that no HandoverPolicy selects.
    enabled: false
    # Namespaces the default policy covers; `"*"` means every namespace that is not excluded.
    namespaces: []
    # How a covered workload is handed over: `Restart` for one replica, by a rollout; `Scale` for any number that tolerates one more, by a surge.
    handover: Restart
    # When a handover begins: `OnEviction`, when the eviction of a pod is asked for; `OnDoom`, also when the pod's node is seen to be about to go.
    trigger: OnEviction
    # How many replicas are added at most while victims wait for their stand-ins (`handover: Scale`).
    surgeReplicas: 1
    # Seconds a replacement may take to become available; then the eviction passes.
    readinessDeadlineSeconds: 600
    # What happens when the replacement does not become available in time: `Release` lets the eviction pass, `RollBack` also restores the previous pod template.
    onFailure: Release

# A busy rule with every key it may have; a value shown is the default, save where the key is required (name, podSelector,
# states) or must be asked for (namespaces, owner, linkedPods):
#   - name: worker                       # unique, a DNS label of at most 40 characters
#     namespaces: [ci]                   # left out or empty: every namespace that is not excluded
#     podSelector:                       # must say something
#       matchLabels: {example.com/role: worker}
#       matchExpressions: [{key: example.com/tier, operator: In, values: [batch]}]
#     owner:                             # the pod's controller, read from the cluster and called `owner` below
#       group: example.com               # "" is the core group; the version is discovered
#       kind: WorkerPool
#       resource: workerpools            # default: the kind in small letters and "s"; the rights are made from it
#       through:                         # the pod's controller where the owner is that one's controller
#         group: example.com
#         kind: Worker
#         resource: workers
#       jobFields: [status.job]          # taken as absent when they were last written before the pod was created
#     linkedPods:                        # unfinished pods of the namespace that bear this label with the pod's name,
#       labelKey: example.com/runs-for   # called `linked` below
#     states:                            # 1 to 16, CEL over pod, owner, linked and now; the first true one wins, else Idle
#       - state: Done                    # Done, Busy, Starting or Idle
#         when: "has(owner.status) && has(owner.status.finished)"
#       - state: Busy
#         when: "linked.size() > 0 || (has(owner.status) && has(owner.status.job))"
#     onUnknown: Busy                    # or Idle: what the pod counts as while an expression fails or the owner is missing
#     startupGrace: 0s                   # an Idle pod counts as Starting until it has been Ready this long
#     idleDebounce: 15s                  # hints go from busy to idle only after this
#     maxBusy: 6h                        # longest job, and longest hold; at most 120h
#     hints:
#       clusterAutoscaler: SafeToEvict   # or OnCompletion (needs Cluster Autoscaler 1.36 or newer) or None
#       karpenter: true                  # karpenter.sh/do-not-disrupt
#       busyLabel: true                  # label belay.dev/busy, for kured and PodDisruptionBudgets
#       descheduler: true                # descheduler.alpha.kubernetes.io/prefer-no-eviction
#       castAi: false                    # label autoscaling.cast.ai/removal-disabled
#       spotOcean: false                 # label spotinst.io/restrict-scale-down
#       deletionCost: false              # controller.kubernetes.io/pod-deletion-cost
#     eviction:
#       busy: Hold                       # or Allow
#       idle: Allow                      # or DeleteOwner: refuse, and delete the owner (not one that is reached `through`)

busyHints:
  # The busy hints: annotations and labels that other systems read (`cluster-autoscaler.kubernetes.io/safe-to-evict`, `karpenter.sh/do-not-disrupt`, …) follow what a pod is doing, and the eviction of a busy pod is refused until it is idle or `maxBusy` has passed.
  enabled: false
  # Ready sets of rules for known systems: `agones`, `arc` (GitHub Actions runner scale sets), `argo-workflows`, `buildkite`, `gitlab-runner`, `tekton`. Each is a file in `files/presets` that says what it sees and what not.
  presets: []
  # Settings changed in every rule of a preset, by the preset's name: `namespaces`, `startupGrace`, `idleDebounce`, `maxBusy`, `onUnknown`, and single keys of `hints` and `eviction`.
  presetOverrides: {}
  # Rules of your own (the shape stands in values.yaml). The first rule that selects a pod governs it; these come before the presets'.
  rules: []
  # Check the expressions of your own rules by a Job, before an installation or upgrade. A mistake ends a first installation; an upgrade goes on with what the program can run with.
  checkRules: true

deletionCost:
  # Deletion costs: when a ReplicaSet scales down, the pods on the nodes that ought to empty first go first. Nodes are ranked as consolidation would remove them, and each pod's `controller.kubernetes.io/pod-deletion-cost` follows its node's rank, keeping the workload's spread over zones. A value that somebody else set is never touched.
  enabled: false
  # How many nodes are ranked, from 1 to 500; pods on the others get no cost.
  maxNodes: 50
  # Rank only nodes of these pools, as the first label says that a node has of `karpenter.sh/nodepool`, `cloud.google.com/gke-nodepool`, `eks.amazonaws.com/nodegroup`, `kubernetes.azure.com/agentpool`, `alpha.eksctl.io/nodegroup-name` and `kops.k8s.io/instancegroup`. `*` stands for any text, and `key=value,key=value` selects by labels. Empty means Karpenter's nodes where it runs, else all nodes.
  nodePools: []
  # Treat workloads without topology spread constraints as if they asked to be spread over zones.
  spreadZones: false
  # How long nodes, pods and ReplicaSets count as still changing, from `1s` to `1h`.
  settlePeriod: 5m
  # How long Belay leaves a node or ReplicaSet alone after another controller rewrote its values there, from `1s` to `24h`; doubled each time it happens again.
  standDownPeriod: 10m
  # Upper bound of deletion costs written a second, from 1 to 100. They count against `writesPerSecond` above too, which must be higher.
  writesPerSecond: 10

consolidation:
  # What the controller does with plans of which nodes could go: `Off`, it makes none; `Advise`, it keeps the ConsolidationPlan `cluster` current; `Execute`, it also carries it out in `executeNodePools`.
  mode: "Off"
  # The NodePools of which `Execute` removes nodes. Leave them named in the upgrade that ends `Execute`: its cleanup Job may then undo a command that is under way.
  executeNodePools: []
  # A ConfigMap of the release namespace whose one key has what could be launched, in the format of `belay plan --instance-types`. Without it Karpenter's metrics count (`rbac.karpenterNamespace`), else the nodes that exist.
  instanceTypes: ""
  # The least time from the end of one of the controller's plans to the next.
  interval: 1m
  # This and what follows holds for the controller, and for `belay plan` where its flags say nothing else. Which nodes are searched together: `Cluster`, all of Karpenter's; `NodePool`, each pool for itself; `NodePoolAZ`, also each zone of a pool; `Hybrid`, all of these.
  coverage: Cluster
  # Where the node that replaces others may come from: `None`, any pool; `NodePoolStrict`, a pool of which a node goes; `NodePoolAZStrict`, and in the zone of such a node.
  isolation: None
  # Where the pods may move to: `Cluster`, any node that takes them; `NodePool`, nodes of their own pool.
  destinations: Cluster
  # How long the search may take.
  deadline: 1m
  # Limits beside those of Karpenter's budgets, as `[{nodePool: general, zone: eu-west-1a, nodes: "1"}]`: so many nodes of the pool and zone may be away at once, as a number or a percentage. Without `zone` it holds for each.
  zoneBudgets: []
  # As Karpenter's `PREFERENCE_POLICY`: `Respect`, what pods prefer counts as a rule while a new node could fulfil it; `Ignore`.
  preferences: Respect
  # As Karpenter's feature gate `SpotToSpotConsolidation`: spot nodes may be replaced by cheaper spot nodes.
  spotToSpot: false

probe:
  # Ask again and again, by the leading controller, whether the API server reaches the webhook (a dry-run eviction of a pod that does not exist), and tell by metrics, an Event and the log when it does not. Only where evictions are held.
  enabled: true
  # Pause between two probes, from `5s` to `10m`.
  interval: 1m
  # Give `helm test` a Pod that runs `belay probe`. The Pod is made like the controller's (image, resources, placement), exists only meanwhile, and stays for its log where the test fails.
  helmTest: true

cleanup:
  # Take what Belay wrote on pods off again, and put replicas back that a handover added, by Jobs in the release namespace: before an uninstallation, and after an upgrade what belongs to a capability that is off. Only what Belay wrote and nobody changed since is removed. The Jobs' pods are made like the controller's (image, resources, placement).
  enabled: true
  # Run such a Job after each upgrade with busy hints or the eviction hold off, since an earlier revision may have had them (or deletion costs) on. It costs a few lists of the cluster's objects; switch off where no capability was ever on that is off now.
  onUpgrade: true

admission:
  # Annotations of both webhook configurations, e.g. `admissions.enforcer/disabled: "true"` on AKS.
  annotations: {}
  # Further limits on the namespaces whose evictions and pods reach Belay (a label selector). The exclusions above hold in any case, and so does a namespace's label `belay.dev/ignore: "true"`.
  namespaceSelector: {}
  eviction:
    # What the API server does with an eviction when Belay cannot answer: `Ignore` lets it pass, `Fail` refuses it with an error that ends most drains.
    failurePolicy: Ignore
    # Seconds the API server waits for an answer.
    timeoutSeconds: 3
    # CEL conditions on the eviction request, all of which must be true for Belay to be called; they see the Eviction, not the pod.
    matchConditions: []
    # Two more entries, each with half of the replicas, that hold an eviction which meets a replica that has just died; only with `Ignore` and two replicas or more. `Auto`: with `certs.mode: auto`. `Always`: the certificate needs the names of the Services `…-webhook-a` and `…-webhook-b` too. Or `Never`.
    standby: Auto
  podCreation:
    # What the API server does with a new pod when Belay cannot answer. `Fail` makes pods of Deployments (eviction hold) and those that a busy rule selects depend on Belay.
    failurePolicy: Ignore
    # Seconds the API server waits for an answer; every new pod that Belay is asked about waits with it.
    timeoutSeconds: 2
    # Whether Belay is asked again when a later webhook changed the pod. It only adds what is absent, so asking twice is safe.
    reinvocationPolicy: IfNeeded
  binding:
    # What the API server does with the binding of a pod to its node when Belay cannot answer (deletion costs). `Fail` makes the scheduling of pods depend on Belay, and gains little: a cost that is missed here is written soon after.
    failurePolicy: Ignore
    # Seconds the API server waits for an answer; every pod that is scheduled waits with it.
    timeoutSeconds: 2

admissionPolicy:
  # Create ValidatingAdmissionPolicies: only Belay may change what it keeps on pods, Deployments and autoscalers for itself (`belay.dev/managed`, `belay.dev/surge`, …), and Belay's own accounts may change nothing there but hints, its annotations and numbers of replicas. See docs/rights.md.
  enabled: false
  # Further users who may change what Belay keeps, e.g. people who run `belay cleanup` by hand.
  exemptUsers: []

certs:
  # Where the webhook's certificates come from: `auto`, Belay makes an authority of its own and rotates it; `certManager`, cert-manager issues them; `existingSecret`, a Secret of yours holds them. How to change from one to another stands in docs/certificates.md.
  mode: auto
  certManager:
    # An issuer of yours, as `{name: …, kind: ClusterIssuer, group: cert-manager.io}`; it must give `ca.crt` with its certificates, as CA and Vault issuers do. Empty: the chart makes an authority with an Issuer for it.
    issuerRef: {}
    # How long a serving certificate lives, at least `1h`; cert-manager renews it after two thirds.
    duration: 2160h
    # Let cert-manager's cainjector write what the API server trusts. Off, Belay's controller does, from the certificate's `ca.crt`, and keeps what was trusted before for ten minutes more: for clusters without a cainjector, and on the way to this mode from another.
    caInjector: true
  existingSecret:
    # Name of the Secret in the release namespace, with `tls.crt`, `tls.key` and `ca.crt`, whose DNS name is that of the webhook's Service (`belay-webhook.belay-system.svc`).
    name: ""

# Security context of the pods. The user comes from the image (65532), so that platforms that assign one can.
podSecurityContext:
  runAsNonRoot: true
  seccompProfile:
    type: RuntimeDefault
# Security context of the containers.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop:
      - ALL

webhook:
  # Replicas that answer the API server; each is enough alone, and the second is there when the first one's node is drained.
  replicas: 2
  # Port the webhook listens on in its pod. A private GKE cluster reaches 443 and 10250 without a firewall rule.
  port: 8443
  # Run in the node's network, for control planes that cannot reach the pod network (EKS with an overlay network).
  hostNetwork: false
  service:
    # `ipFamilyPolicy` of the webhook's Services, e.g. `PreferDualStack`, together with `bindAddress: "[::]"`; empty leaves it to the cluster.
    ipFamilyPolicy: ""
    # Their `ipFamilies`, e.g. `[IPv6, IPv4]`; the first one cannot be changed later.
    ipFamilies: []
  podDisruptionBudget:
    # Create a PodDisruptionBudget, so that drains take one replica at a time.
    enabled: true
    # Replicas that may be away at once, as a number or a percentage.
    maxUnavailable: 1
  serviceAccount:
    # Create the ServiceAccount.
    create: true
    # Name of the ServiceAccount; empty derives it from the release.
    name: ""
    # Annotations of the ServiceAccount.
    annotations: {}
  # CPU and memory of each replica. No CPU limit: throttling would be felt by every eviction and pod creation. Memory grows with the cluster: this limit is for up to about 50,000 pods, their first list included, and must be raised with the size of the cluster.
  resources:
    requests:
      cpu: 20m
      memory: 48Mi
    limits:
      memory: 256Mi
  # Priority of the pods. GKE admits this class outside `kube-system` only where a ResourceQuota allows it; set `""` to go without.
  priorityClassName: system-cluster-critical
  # Labels a node must have.
  nodeSelector:
    kubernetes.io/os: linux
  # Taints the pods tolerate.
  tolerations: []
  # Affinity of the pods, merged with what `podAntiAffinity` makes.
  affinity: {}
  # Keep replicas of one revision off each other's nodes: `None` (the topology spread does it), `Preferred` or `Required`.
  podAntiAffinity: None
  # How replicas spread; the label selector is filled in. Per revision, so that a rollout is never stuck behind the old replicas.
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      matchLabelKeys:
        - pod-template-hash
    - topologyKey: kubernetes.io/hostname
      maxSkew: 1
      whenUnsatisfiable: DoNotSchedule
      nodeTaintsPolicy: Honor
      matchLabelKeys:
        - pod-template-hash
  # Annotations added to the pods.
  podAnnotations: {}
  # Labels added to the pods.
  podLabels: {}
  # Further environment variables, as in a container's `env`.
  extraEnv: []
  # Further arguments of the program.
  extraArgs: []
  # Further volumes, as in a pod's `volumes`.
  extraVolumes: []
  # Where they are mounted, as in a container's `volumeMounts`.
  extraVolumeMounts: []
  # Annotations of the Deployment.
  deploymentAnnotations: {}

controller:
  # Replicas, of which one leads and the others stand by.
  replicas: 2
  leaderElection:
    # How long a silent leader keeps its lead; the longest a handover stalls when a leader dies.
    leaseDuration: 15s
    # How long the leader tries to renew before it steps down; shorter than `leaseDuration`.
    renewDeadline: 10s
    # Pause between two tries to take or renew the lead; shorter than `renewDeadline`.
    retryPeriod: 2s
  podDisruptionBudget:
    # Create a PodDisruptionBudget, so that drains take one replica at a time.
    enabled: true
    # Replicas that may be away at once, as a number or a percentage.
    maxUnavailable: 1
  serviceAccount:
    # Create the ServiceAccount.
    create: true
    # Name of the ServiceAccount; empty derives it from the release.
    name: ""
    # Annotations of the ServiceAccount.
    annotations: {}
  # CPU and memory of each replica. Memory grows with the cluster: this limit is for up to about 50,000 pods, their first list included, and must be raised with the size of the cluster.
  resources:
    requests:
      cpu: 20m
      memory: 48Mi
    limits:
      memory: 256Mi
  # Priority of the pods. GKE admits this class outside `kube-system` only where a ResourceQuota allows it; set `""` to go without.
  priorityClassName: system-cluster-critical
  # Labels a node must have.
  nodeSelector:
    kubernetes.io/os: linux
  # Taints the pods tolerate.
  tolerations: []
  # Affinity of the pods, merged with what `podAntiAffinity` makes.
  affinity: {}
  # Keep replicas of one revision off each other's nodes: `None` (the topology spread does it), `Preferred` or `Required`.
  podAntiAffinity: None
  # How replicas spread; the label selector is filled in. Per revision, so that a rollout is never stuck behind the old replicas.
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      matchLabelKeys:
        - pod-template-hash
    - topologyKey: kubernetes.io/hostname
      maxSkew: 1
      whenUnsatisfiable: DoNotSchedule
      nodeTaintsPolicy: Honor
      matchLabelKeys:
        - pod-template-hash
  # Annotations added to the pods.
  podAnnotations: {}
  # Labels added to the pods.
  podLabels: {}
  # Further environment variables, as in a container's `env`.
  extraEnv: []
  # Further arguments of the program.
  extraArgs: []
  # Further volumes, as in a pod's `volumes`.
  extraVolumes: []
  # Where they are mounted, as in a container's `volumeMounts`.
  extraVolumeMounts: []
  # Annotations of the Deployment.
  deploymentAnnotations: {}

podMonitor:
  # Create a PodMonitor (Prometheus Operator) for both components.
  enabled: false
  # Labels by which the Prometheus that should scrape finds the PodMonitor.
  labels: {}
  # Pause between two scrapes.
  interval: 30s
  # Longest time one scrape may take; not longer than `interval`.
  scrapeTimeout: 10s
  # Relabelings of the targets. The alerts need the labels `namespace`, `pod` and `job` as they are.
  relabelings: []
  # Relabelings of the samples.
  metricRelabelings: []

serviceMonitor:
  # Create a ServiceMonitor (Prometheus Operator) and a headless Service for both components; instead of the PodMonitor, for Prometheus installations that look for ServiceMonitors alone.
  enabled: false
  # Labels by which the Prometheus that should scrape finds the ServiceMonitor.
  labels: {}
  # Pause between two scrapes.
  interval: 30s
  # Longest time one scrape may take; not longer than `interval`.
  scrapeTimeout: 10s
  # Relabelings of the targets. The alerts need the labels `namespace`, `pod` and `job` as they are.
  relabelings: []
  # Relabelings of the samples.
  metricRelabelings: []

prometheusRule:
  # Create a PrometheusRule (Prometheus Operator) with the alerts of docs/operations.md. Something must scrape Belay: with neither `podMonitor.enabled` nor `serviceMonitor.enabled` a scrape of your own, with the label `namespace` as they give it; without any, `BelayWebhookAbsent` fires after ten minutes.
  enabled: false
  # Labels by which the Prometheus that should evaluate it finds the PrometheusRule.
  labels: {}
  # Alerts to leave out, by name.
  disabled: []
  # Other settings of single alerts, by name, as `{BelayStoodDown: {for: 3h, severity: warning}}`.
  overrides: {}
  # Labels by which alerts are kept apart besides the namespace, e.g. `[cluster]` where the Prometheus that evaluates them has the metrics of several clusters. `BelayWebhookAbsent` then fires only where no cluster has any.
  groupBy: []
  # URL of the runbook page. Each alert's `runbook_url` is this value plus the alert's anchor.
  # The default is the page's path in the repository; set the URL of your copy to get working links.
  runbookUrl: docs/operations.md

dashboard:
  # Create a ConfigMap with a Grafana dashboard, for Grafana's sidecar. One shows all releases that its Prometheus knows.
  enabled: false
  # Labels by which the sidecar finds it.
  labels:
    grafana_dashboard: "1"
  # Annotations of the ConfigMap, e.g. `grafana_folder: Platform`.
  annotations: {}

networkPolicy:
  # Create NetworkPolicies: in, the webhook and admin ports; out, DNS and the API server.
  enabled: false
  # Who may reach the webhook port, as NetworkPolicy peers (`ipBlock`s of the API servers); empty means everybody.
  webhookFrom: []
  # Who may reach the admin port, as NetworkPolicy peers; empty means everybody.
  metricsFrom: []
  # Ports of the API server's endpoints, behind the `kubernetes` Service.
  apiServerPorts:
    - 443
    - 6443
