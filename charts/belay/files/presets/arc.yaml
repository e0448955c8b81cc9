# GitHub Actions runner scale sets (Actions Runner Controller 0.4 and later: `gha-runner-scale-set`).
#
# Sources (actions/actions-runner-controller 0.14.2, actions/runner-container-hooks 0.8.1):
# - Runner pod label and owner: controllers/actions.github.com/resourcebuilder.go, newEphemeralRunnerPod. The pod and
#   EphemeralRunner have the same name, and a recreated pod for the same runner reuses that name.
# - Status fields: apis/actions.github.com/v1alpha1/ephemeralrunner_types.go. `jobId` exists in 0.13 and later;
#   `jobRequestId` and `workflowRunId` exist in every version. The listener sets them when a job starts
#   (cmd/ghalistener/scaler/scaler.go, HandleJobStarted), and they are never cleared. `ready` mirrors the pod's Ready
#   condition (ephemeralrunner_controller.go, updateRunStatusFromPod). Phase `Running` means online, not busy.
# - Job pod label (container modes `kubernetes` and `kubernetes-novolume`): packages/k8s/src/hooks/constants.ts,
#   RunnerInstanceLabel. Job pods have no owner and exist only while a job runs.
# - Belay retires an idle runner by deleting its EphemeralRunner, whose finalizer first deregisters the runner
#   (ephemeralrunner_controller.go, Reconcile, cleanupRunnerFromService). GitHub rejects the deregistration while a job
#   runs; ARC then keeps the pod and retries every 30 s. A job that starts after Belay's check is therefore not lost.
#   An eviction would also count toward the runner's limit of five failures.
#
# Limitations:
# - A job is not visible between its assignment and the listener's status update. This takes seconds, or longer if the
#   listener is evicted or throttled. If the update fails, the job is never visible, because the listener deletes the
#   message first (actions/scaleset, listener/listener.go). Evictions are safe in both cases, because deleting the owner
#   checks with GitHub, but an autoscaler may start a scale-down that cannot finish.
# - Belay does not change `safe-to-evict` or other hints that are set in the scale set's pod template. Remove them from
#   the template to let Belay manage them.
# - The rules do not cover the listener and controller pods, or the legacy `RunnerDeployment` and `RunnerSet` kinds
#   (actions.summerwind.dev), which report their state only with RUNNER_STATUS_UPDATE_HOOK.
- name: arc-runner
  podSelector:
    matchLabels:
      actions-ephemeral-runner: "True"
  owner:
    group: actions.github.com
    kind: EphemeralRunner
    resource: ephemeralrunners
    jobFields:
      - status.jobId
      - status.jobRequestId
      - status.workflowRunId
  linkedPods:
    labelKey: runner-pod
  states:
    - state: Done
      when: >-
        has(owner.status) && has(owner.status.phase)
        && owner.status.phase in ['Succeeded', 'Failed', 'Outdated']
    - state: Busy
      when: >-
        linked.size() > 0
        || (has(owner.status)
        && ((has(owner.status.jobId) && owner.status.jobId != '')
        || (has(owner.status.jobRequestId) && owner.status.jobRequestId > 0)
        || (has(owner.status.workflowRunId) && owner.status.workflowRunId > 0)))
    # If a deleted runner still has its pod, GitHub rejected the deregistration because a job is running. ARC retries
    # every 30 s. Waiting 60 s allows for slow GitHub responses, so that a terminating runner is not reported as busy.
    - state: Busy
      when: >-
        has(owner.metadata.deletionTimestamp)
        && now - timestamp(owner.metadata.deletionTimestamp) > duration('60s')
    - state: Starting
      when: "!has(owner.status) || !has(owner.status.ready) || !owner.status.ready"
  # A runner that was created for a job looks idle until GitHub notifies the listener, so protect it during startup.
  startupGrace: 90s
  eviction:
    busy: Hold
    idle: DeleteOwner

- name: arc-job
  podSelector:
    matchExpressions:
      - {key: runner-pod, operator: Exists}
  states:
    - state: Done
      when: "has(pod.status) && has(pod.status.phase) && pod.status.phase in ['Succeeded', 'Failed']"
    - state: Busy
      when: "true"
