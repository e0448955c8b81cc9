# Pods of StatefulSets. A Ready pod is held while another member is terminating, is missing, or has not been Ready for
# the StatefulSet's `minReadySeconds`. A PodDisruptionBudget ignores `minReadySeconds`.
#
# Limitations:
# - Simultaneous evictions are put in order only on nodes with a removal signal, such as a cordon.
# - The rule selects every StatefulSet, and also waits if a budget would allow several unavailable pods. Set
#   `namespaces` in `busyHints.presetOverrides` to restrict it. List this preset last, because the first rule that
#   selects a pod applies.
# - The rule does not cover pods that an operator creates without a StatefulSet.
- name: statefulsets-member
  podSelector:
    matchExpressions:
      - {key: statefulset.kubernetes.io/pod-name, operator: Exists}
  owner:
    group: apps
    kind: StatefulSet
  waitFor: StatefulSet
  # An orphaned pod keeps the label. If a live read fails, the cache decides.
  onUnknown: Idle
  maxBusy: 30m
