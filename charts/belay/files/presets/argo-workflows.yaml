# Argo Workflows pods (argoproj.io). A pod is busy until Argo marks it as completed.
#
# Sources (argoproj/argo-workflows 4.1):
# - Labels: workflow/common/common.go, LabelKeyWorkflow and LabelKeyCompleted. Every pod is created with
#   workflows.argoproj.io/completed: "false" (workflow/controller/workflowpod.go; agent.go; artifact_gc.go). The label
#   changes to "true" when the pod's workflow node finishes (workflow/controller/pod/queue.go, getPodCleanupPatch).
#
# Limitations:
# - Steps that can be retried are also protected, although an eviction costs them only time if their `retryStrategy`
#   covers errors. To allow their eviction, label them in the template and add a custom rule for that label.
# - Agent pods (HTTP and plugin templates) are busy for as long as their workflow needs them, even between tasks.
# - If the workflow sets `podDisruptionBudget`, do not add a second PodDisruptionBudget that selects Belay's busy label.
# - Belay does not change hints that are set in a template's pod metadata.
- name: argo-workflows-pod
  podSelector:
    matchExpressions:
      - {key: workflows.argoproj.io/workflow, operator: Exists}
  states:
    - state: Done
      when: >-
        (has(pod.metadata.labels) && 'workflows.argoproj.io/completed' in pod.metadata.labels
        && pod.metadata.labels['workflows.argoproj.io/completed'] == 'true')
        || (has(pod.status) && has(pod.status.phase) && pod.status.phase in ['Succeeded', 'Failed'])
    - state: Busy
      when: "true"
