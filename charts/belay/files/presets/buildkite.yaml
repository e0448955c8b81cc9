# Job pods of Buildkite's agent-stack-k8s: one Kubernetes Job with one pod for each Buildkite job.
#
# Sources (buildkite/agent-stack-k8s 0.47):
# - Label: internal/controller/config/config.go, UUIDLabel; internal/controller/scheduler/scheduler.go, Build, which
#   sets it on the Job and its pod template. The Job has `backoffLimit: 0`, so a lost pod is not retried.
# - The agent acquires exactly one job (BUILDKITE_AGENT_ACQUIRE_JOB), and the pod exits when that job finishes (restart
#   policy Never). A job is terminated after `job-active-deadline-seconds`, 6 h by default.
# - In 0.8 and later, agent-stack-k8s sets cluster-autoscaler.kubernetes.io/safe-to-evict: "false" at pod creation.
#   Belay does not change that value, and a finished pod never blocks Cluster Autoscaler. Belay adds eviction holds, and
#   hints for Karpenter, the descheduler and kured.
#
# Limitation: the rule cannot detect when the agent acquires the job. A pod is busy even while it pulls its image,
# because the job is already reserved for it.
- name: buildkite-job
  podSelector:
    matchExpressions:
      - {key: buildkite.com/job-uuid, operator: Exists}
  states:
    - state: Done
      when: "has(pod.status) && has(pod.status.phase) && pod.status.phase in ['Succeeded', 'Failed']"
    - state: Busy
      when: "true"
