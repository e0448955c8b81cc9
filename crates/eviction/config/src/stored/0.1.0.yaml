evictionHold:
  enabled: true
  historyTTL: 2h
  excludedNamespaces: ["istio-system"]
  ignoreEvictors: ["system:serviceaccount:argo-rollouts:*"]
  ignoreRestarters: true
  doom:
    signalStability: 30s
    softSignals: false
    taints: [{"key":"example.com/going","notice":"45s"}]
    conditions: []
  scale:
    abandonAfter: 6m
  defaultPolicy:
    enabled: true
    namespaces: ["shop"]
    handover: Scale
    trigger: OnEviction
    surgeReplicas: 1
    readinessDeadlineSeconds: 600
    onFailure: Release
busyHints:
  enabled: true
  rules:
    - eviction:
        busy: Hold
        idle: DeleteOwner
      linkedPods:
        labelKey: runner-pod
      maxBusy: 24h
      name: arc-runner
      namespaces:
      - ci
      owner:
        group: actions.github.com
        jobFields:
        - status.jobId
        - status.jobRequestId
        - status.workflowRunId
        kind: EphemeralRunner
        resource: ephemeralrunners
      podSelector:
        matchLabels:
          actions-ephemeral-runner: "True"
      startupGrace: 90s
      states:
      - state: Done
        when: has(owner.status) && has(owner.status.phase) && owner.status.phase in ['Succeeded',
          'Failed', 'Outdated']
      - state: Busy
        when: linked.size() > 0 || (has(owner.status) && ((has(owner.status.jobId) &&
          owner.status.jobId != '') || (has(owner.status.jobRequestId) && owner.status.jobRequestId
          > 0) || (has(owner.status.workflowRunId) && owner.status.workflowRunId > 0)))
      - state: Busy
        when: has(owner.metadata.deletionTimestamp) && now - timestamp(owner.metadata.deletionTimestamp)
          > duration('60s')
      - state: Starting
        when: '!has(owner.status) || !has(owner.status.ready) || !owner.status.ready'
    - maxBusy: 24h
      name: arc-job
      namespaces:
      - ci
      podSelector:
        matchExpressions:
        - key: runner-pod
          operator: Exists
      states:
      - state: Done
        when: has(pod.status) && has(pod.status.phase) && pod.status.phase in ['Succeeded',
          'Failed']
      - state: Busy
        when: "true"
deletionCost:
  enabled: true
  maxNodes: 50
  nodePools: ["general"]
  spreadZones: false
  settlePeriod: 5m
  standDownPeriod: 10m
  writesPerSecond: 10
certs:
  secretName: earlier-ca
  dnsNames:
    - earlier-webhook.earlier-system.svc
webhookConfigurations:
  validating: "earlier"
  mutating: "earlier"
leaderElection:
  leaseName: earlier-controller
  leaseDuration: 20s
  renewDeadline: 12s
  retryPeriod: 3s
writesPerSecond: 20
