# Tekton TaskRun pods (tekton.dev v1 and v1beta1). A pod is busy until its TaskRun succeeds or fails.
#
# Sources (tektoncd/pipeline 1.15):
# - Pod label and owner: pkg/pod/pod.go, Build and makeLabels; pkg/apis/pipeline/register.go, TaskRunLabelKey.
# - Completion: pkg/apis/pipeline/v1/taskrun_types.go, IsDone. A TaskRun is done when its `Succeeded` condition is not
#   Unknown. A retry resets the condition to Unknown and creates a new pod.
# - A TaskRun ends after `timeout`, 60 minutes by default: pkg/apis/config/default.go, DefaultTimeoutMinutes.
#
# Limitations:
# - Sidecars that still run after the last step are not protected, because the TaskRun is already done.
# - The rule does not cover affinity assistants (StatefulSet pods labeled app.kubernetes.io/component:
#   affinity-assistant), which keep a PipelineRun's pods on one node. Tekton replaces them when their node is cordoned.
# - Tekton copies a TaskRun's annotations to its pod. Belay does not change hints that are set this way.
- name: tekton-taskrun
  podSelector:
    matchExpressions:
      - {key: tekton.dev/taskRun, operator: Exists}
  owner:
    group: tekton.dev
    kind: TaskRun
    resource: taskruns
  states:
    - state: Done
      when: >-
        has(owner.status) && has(owner.status.conditions)
        && owner.status.conditions.exists(c, has(c.type) && c.type == 'Succeeded'
        && has(c.status) && c.status in ['True', 'False'])
    - state: Busy
      when: "true"
