# Job pods of GitLab Runner's Kubernetes executor (17.9 and later). Each job has one pod, which is busy until it ends.
#
# Sources (gitlab-org/gitlab-runner 19.4):
# - Labels: executors/kubernetes/kubernetes.go, buildLabels, and steps_pod.go, setupStepsPod. Job authors cannot set
#   or overwrite labels under runner.gitlab.com. Before 17.9, a job pod has only the label `pod`. To cover those
#   versions, set a custom label in `[runners.kubernetes.pod_labels]` and copy this rule with that label.
# - The runner creates the pod for one job and deletes it when the job ends (kubernetes.go, cleanupResources).
#
# Limitations:
# - The pod does not report whether its job has started or finished, so it is busy for as long as it exists.
# - The rule does not cover the runner manager's Deployment, whose jobs are lost if it is evicted. It also skips the
#   pause pods that reserve capacity (label runner.gitlab.com/pause-pod), which need no protection.
# - With the `pod_disruption_budget` setting, the runner creates a PodDisruptionBudget for each job, which has the same
#   effect as the hold. Do not add a second one that selects Belay's busy label: the API server returns an error for
#   evictions of a pod that has two PodDisruptionBudgets.
- name: gitlab-runner-job
  podSelector:
    matchExpressions:
      - {key: job.runner.gitlab.com/pod, operator: Exists}
  states:
    - state: Done
      when: "has(pod.status) && has(pod.status.phase) && pod.status.phase in ['Succeeded', 'Failed']"
    - state: Busy
      when: "true"
