# The labels and annotations that Belay changes on existing objects, with the capabilities that set each one. The policy
# in templates/admission/limits.yaml denies all others. Belay can remove the keys of a disabled capability.
pods:
  label belay.dev/busy: [busyHints]
  label autoscaling.cast.ai/removal-disabled: [busyHints]
  label spotinst.io/restrict-scale-down: [busyHints]
  label belay.dev/held: [scale, detach]
  label belay.dev/detached: [detach]
  annotation belay.dev/managed: [busyHints, deletionCost, scale]
  annotation belay.dev/busy-since: [busyHints]
  annotation belay.dev/held-annotations: [scale, detach]
  annotation belay.dev/replaced-do-not-disrupt: [scale, detach]
  annotation belay.dev/detached-from: [detach]
  annotation belay.dev/detached-since: [detach]
  annotation cluster-autoscaler.kubernetes.io/pod-scale-up-delay: [scale, detach]
  annotation cluster-autoscaler.kubernetes.io/safe-to-evict: [busyHints, detach]
  annotation controller.kubernetes.io/pod-deletion-cost: [busyHints, deletionCost, scale]
  annotation descheduler.alpha.kubernetes.io/prefer-no-eviction: [busyHints]
  annotation karpenter.sh/do-not-disrupt: [busyHints]
deployments:
  label belay.dev/min-ready-seconds: [restart]
  label belay.dev/surge: [scale]
  annotation belay.dev/handovers: [restart]
  annotation belay.dev/surge: [scale]
rollouts:
  label belay.dev/surge: [scale]
  annotation belay.dev/surge: [scale]
horizontalpodautoscalers:
  annotation belay.dev/surge: [scale]
scaledobjects:
  annotation belay.dev/surge: [scale]
nodes:
  label node.kubernetes.io/exclude-from-external-load-balancers: [execute]
  label belay.dev/replacement: []
  annotation karpenter.sh/do-not-disrupt: []
nodeclaims:
  label belay.dev/replacement: []
  annotation karpenter.sh/do-not-disrupt: []
