# Experimental: this preset has not been run with a Longhorn installation.
#
# Longhorn's instance managers, which run the replicas of volumes. A Ready instance manager is held while an attached
# Volume is degraded, unless the Volume has been degraded for longer than `maxBusy`. It is also held while a replicated
# Volume moves away from its node, because only an attached Volume shows whether it is degraded.
#
# Sources (longhorn/longhorn-manager at 5ddaa369f):
# - Pod label: types/types.go, GetInstanceManagerLabels.
# - Status fields: k8s/crds.yaml, volumes.longhorn.io, version v1beta2.
# - `lastDegradedAt` is set when a Volume becomes degraded, and is empty otherwise (controller/volume_controller.go,
#   ReconcileEngineReplicaState).
# - Detaching sets `robustness: unknown` (closeVolumeDependentResources), and Longhorn then opens the instance manager's
#   budget (controller/instance_manager_controller.go, canDeleteInstanceManagerPDB).
# - `ownerID` remains the last node until the Volume is attached again (isResponsibleFor).
# - `workloadsStatus` is null until a pod uses the Volume. `lastPodRefAt` is set after the last pod is deleted
#   (controller/kubernetes_pv_controller.go, setWorkloads). A pod that has finished remains in the list until it is deleted.
#
# Limitations:
# - A Volume does not list the nodes of its replicas, so it holds the instance managers on all nodes. If a node has
#   several instance managers, the eviction of one can hold the others until the rebuild ends or `maxBusy` has passed.
# - Longhorn reports a lost replica only after the eviction, so drain one node at a time.
# - Attaching a Volume resets `lastDegradedAt`. A Volume that cannot be rebuilt or attached, or whose pod remains Pending,
#   can therefore hold another drain for `maxBusy`.
# - Set `maxBusy` above the longest rebuild plus Longhorn's `replica-replenishment-wait-interval`. Belay does not warn
#   when it stops waiting for a Volume.
- name: longhorn-instance-manager
  podSelector:
    matchLabels:
      longhorn.io/component: instance-manager
  related:
    group: longhorn.io
    kind: Volume
  waitFor: Recovery
  states:
    - state: Busy
      when: >-
        related.exists(v, has(v.status) && has(v.status.robustness) && v.status.robustness == 'degraded'
        && has(v.status.state) && v.status.state == 'attached'
        && (!has(v.status.lastDegradedAt) || v.status.lastDegradedAt == ''
        || now - timestamp(v.status.lastDegradedAt) < maxBusy))
      message: waiting for Longhorn to rebuild a degraded volume
    - state: Busy
      when: >-
        related.exists(v, has(v.status) && has(v.status.robustness) && v.status.robustness == 'unknown'
        && v.spec.numberOfReplicas > 1
        && (v.status.state in ['attaching', 'attached'] || v.status.ownerID == pod.spec.nodeName
        && has(v.status.kubernetesStatus.workloadsStatus) && v.status.kubernetesStatus.workloadsStatus != null
        && v.status.kubernetesStatus.workloadsStatus.exists(w, has(w.podStatus) && w.podStatus in ['Pending', 'Running'])
        && (v.status.kubernetesStatus.lastPodRefAt == ''
        || now - timestamp(v.status.kubernetesStatus.lastPodRefAt) < duration('1m'))))
      message: waiting for a Longhorn volume to attach, which shows whether it is degraded
  maxBusy: 30m
