# Pods of Kubernetes Jobs, including the Jobs of CronJobs. A pod is busy until it succeeds or fails,
# except while it waits for the restart of a crashed container and no other container runs.
#
# Sources (kubernetes/kubernetes):
# - Label: pkg/apis/batch/types.go, JobNameLabel. The API server adds it to the Job's pod template
#   (pkg/registry/batch/job/strategy.go, generateSelector).
#
# Limitations:
# - The rule selects every Job, including Jobs that are cheap to retry. Set `namespaces` in `busyHints.presetOverrides`
#   to restrict it. List this preset last, because the first rule that selects a pod applies.
# - Jobs with `manualSelector: true` do not get the label.
# - A pod whose ordinary sidecar keeps running is busy until `maxBusy`, even if its work container has exited. Belay
#   cannot tell which container does the work. Run the sidecar as an init container with `restartPolicy: Always`.
- name: jobs-pod
  podSelector:
    matchExpressions:
      - {key: batch.kubernetes.io/job-name, operator: Exists}
  states:
    - state: Done
      when: "has(pod.status) && has(pod.status.phase) && pod.status.phase in ['Succeeded', 'Failed']"
    - state: Idle
      when: >-
        has(pod.status) && has(pod.status.containerStatuses)
        && pod.status.containerStatuses.all(c, has(c.state) && !has(c.state.running))
        && pod.status.containerStatuses.exists(c, has(c.state.waiting) && has(c.state.waiting.reason)
        && c.state.waiting.reason == 'CrashLoopBackOff')
    - state: Busy
      when: "true"
