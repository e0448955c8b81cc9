# The alerts of the PrometheusRule. The chart replaces `$release` with a matcher for this Helm release's metrics, and adds
# the `prometheusRule.groupBy` labels to each ` by (…)` and ` on (…)`. Everything else is passed to Prometheus unchanged.
#
# `increase` misses a counter's first increment if the series starts with it. Belay exports the counters used here from
# 0. The `unless … offset` terms catch the first increment of API server counters, and increments before Belay's first
# scrape. The `up` terms exclude series that only look new because the job or target was not scraped 10 minutes ago.

# Webhook availability.
- alert: BelayFailedOpen
  expr: |
    sum by (name) (increase(apiserver_admission_webhook_fail_open_count{name="eviction.hold.belay.dev"}[10m])) > 0
    or sum by (name) (
      apiserver_admission_webhook_fail_open_count{name="eviction.hold.belay.dev"}
      unless apiserver_admission_webhook_fail_open_count{name="eviction.hold.belay.dev"} offset 10m
      and on (job) (up offset 10m == 1)
      unless on (job, instance) (up offset 10m == 0)
    ) > 0
  labels:
    severity: critical
  annotations:
    summary: The API server allowed evictions because it could not reach Belay's webhook.
    description: >-
      The API server got no response from eviction.hold.belay.dev for {{ $value | printf "%.0f" }} evictions in the last
      10 minutes, so the pods may have been evicted unprotected. Check that the webhook pods are Ready and that the API
      server can reach them.
- alert: BelayFailedClosed
  expr: |
    sum by (name) (
      increase(apiserver_admission_webhook_rejection_count{name=~".+[.]belay[.]dev",error_type!="no_error"}[10m])
    ) > 0
    or sum by (name) (
      apiserver_admission_webhook_rejection_count{name=~".+[.]belay[.]dev",error_type!="no_error"}
      unless apiserver_admission_webhook_rejection_count{name=~".+[.]belay[.]dev",error_type!="no_error"} offset 10m
      and on (job) (up offset 10m == 1)
      unless on (job, instance) (up offset 10m == 0)
    ) > 0
  labels:
    severity: critical
  annotations:
    summary: The API server is rejecting requests because it cannot reach Belay's webhook.
    description: >-
      The API server rejected {{ $value | printf "%.0f" }} requests in the last 10 minutes because {{ $labels.name }}
      did not respond and its failurePolicy is Fail. Restore the webhook pods, or set the failurePolicy to Ignore.
- alert: BelayPodsMissed
  expr: |
    sum by (name) (
      increase(apiserver_admission_webhook_fail_open_count{
        name=~"pod[.]handover[.]belay[.]dev|.+[.]busy[.]belay[.]dev|binding[.]cost[.]belay[.]dev"
      }[10m])
    ) > 0
    or sum by (name) (
      apiserver_admission_webhook_fail_open_count{
        name=~"pod[.]handover[.]belay[.]dev|.+[.]busy[.]belay[.]dev|binding[.]cost[.]belay[.]dev"
      }
      unless apiserver_admission_webhook_fail_open_count{
        name=~"pod[.]handover[.]belay[.]dev|.+[.]busy[.]belay[.]dev|binding[.]cost[.]belay[.]dev"
      } offset 10m
      and on (job) (up offset 10m == 1)
      unless on (job, instance) (up offset 10m == 0)
    ) > 0
  for: 10m
  labels:
    severity: warning
  annotations:
    summary: Pods are being created or scheduled without a response from Belay's webhook.
    description: >-
      The API server got no response from {{ $labels.name }} for {{ $value | printf "%.0f" }} pods in the last 10
      minutes. The controller sets their busy hints and deletion costs later, but a replacement pod may have been
      scheduled on a node that is being removed. Check that the webhook pods are Ready and reachable.
- alert: BelayProbeFailed
  expr: |
    max by (namespace) (belay_probe_reached{$release} and on (namespace, pod) belay_leader{$release} == 1) == 0
  for: 5m
  labels:
    severity: critical
  annotations:
    summary: The API server cannot reach Belay's webhook.
    description: >-
      A dry-run eviction by Belay's controller in {{ $labels.namespace }} did not reach the webhook. Evictions are
      allowed unprotected, or fail if the failurePolicy is Fail. Run `belay probe` to find the cause.
- alert: BelayProbeStale
  expr: |
    time() - max by (namespace) (belay_probe_last_reached_timestamp_seconds{$release} > 0) > 900
  labels:
    severity: warning
  annotations:
    summary: Belay's self-probe has not reached the webhook for more than 15 minutes.
    description: >-
      Belay's self-probe in {{ $labels.namespace }} last reached the webhook {{ $value | humanizeDuration }} ago, so
      evictions may be unprotected. Check that the controller has a leader, and check the leader's log for probe errors.
- alert: BelayProbeUnknown
  expr: |
    max by (namespace) (belay_leader{$release}) == 1
    unless on (namespace) belay_probe_last_reached_timestamp_seconds{$release} > 0
  for: 15m
  labels:
    severity: warning
  annotations:
    summary: Belay's self-probe has not yet reached the webhook.
    description: >-
      Belay's controller has a leader in {{ $labels.namespace }}, but no running replica has confirmed that the API
      server can reach the webhook. Run `belay probe`, and check the leader's log for probe errors.
- alert: BelayWebhookAbsent
  expr: absent(belay_webhook_connections{$release})
  for: 10m
  labels:
    severity: critical
  annotations:
    summary: Prometheus has no metrics from Belay's webhook.
    description: >-
      Prometheus has not scraped any Belay webhook pod in {{ $labels.namespace }} for 10 minutes. Check that the webhook
      Deployment has running pods and that Prometheus lists them as targets.
- alert: BelayUnsynced
  expr: |
    sum by (namespace) (increase(belay_eviction_reviews_total{$release,reason="NotSynced"}[10m])) > 0
    or sum by (namespace) (
      belay_eviction_reviews_total{$release,reason="NotSynced"}
      unless belay_eviction_reviews_total{$release,reason="NotSynced"} offset 10m
      and on (namespace, job) (up{$release} offset 10m == 1)
      unless on (namespace, pod) (up{$release} offset 10m == 0)
    ) > 0
  labels:
    severity: warning
  annotations:
    summary: Belay's webhook allowed evictions before its cache was synced.
    description: >-
      Belay's webhook in {{ $labels.namespace }} allowed {{ $value | printf "%.0f" }} evictions unchecked in the last 10
      minutes because its cache was not synced. Request `/readyz` on the webhook pods to see which kind has not been
      listed.
- alert: BelayOverloaded
  expr: |
    sum by (namespace, reason) (
      increase(belay_webhook_requests_unserved_total{$release,reason=~"Overloaded|TimedOut"}[10m])
    ) > 0
  labels:
    severity: critical
  annotations:
    summary: Belay's webhook is overloaded and is skipping checks.
    description: >-
      Belay's webhook in {{ $labels.namespace }} skipped checks for {{ $value | printf "%.0f" }} requests in the last 10
      minutes ({{ $labels.reason }}). It decided evictions from its cache, and allowed other requests unchanged.
      Add replicas (`webhook.replicas`), raise the CPU request or remove the CPU limit.
- alert: BelayPanicked
  expr: |
    sum by (namespace) (increase(belay_webhook_requests_unserved_total{$release,reason="Panicked"}[10m])) > 0
  labels:
    severity: critical
  annotations:
    summary: Belay's webhook panicked and allowed a request unchecked.
    description: >-
      Belay's webhook in {{ $labels.namespace }} panicked on {{ $value | printf "%.0f" }} requests in the last 10
      minutes and allowed them. This is a bug. Report the log line that shows the location of the panic.
- alert: BelaySlow
  expr: |
    histogram_quantile(
      0.99, sum by (namespace, path, le) (rate(belay_review_duration_seconds_bucket{$release}[5m]))
    ) > 0.25
  for: 10m
  labels:
    severity: warning
  annotations:
    summary: Belay's webhook is responding slowly.
    description: >-
      The p99 latency of {{ $labels.path }} in {{ $labels.namespace }} is {{ $value | humanizeDuration }}. The API
      server stops waiting after `timeoutSeconds`. Check the webhook pods for CPU throttling and for slow reads from the
      API server.
- alert: BelayCannotAccept
  expr: |
    sum by (namespace, pod) (increase(belay_webhook_accept_failures_total{$release}[10m])) > 0
  labels:
    severity: warning
  annotations:
    summary: A Belay webhook pod cannot accept connections.
    description: >-
      Pod {{ $labels.namespace }}/{{ $labels.pod }} failed to accept {{ $value | printf "%.0f" }} connections in the
      last 10 minutes. The usual cause is the file descriptor limit. Check the pod's log for the system error.

# Certificates.
- alert: BelayNotTrusted
  expr: |
    sum by (namespace) (increase(belay_webhook_handshake_failures_total{$release,reason="PeerRefused"}[10m])) > 0
  labels:
    # Only a warning, because scanners also reject the certificate. The alerts above cover any effect on evictions.
    severity: warning
  annotations:
    summary: A client does not trust the certificate of Belay's webhook.
    description: >-
      Clients rejected the certificate of Belay's webhook in {{ $labels.namespace }} {{ $value | printf "%.0f" }} times
      in the last 10 minutes. If the client is an API server, evictions are allowed unprotected, or fail. Check that the
      `caBundle` of the webhook configurations contains the current CA.
- alert: BelayCertificateExpires
  expr: |
    min by (namespace, pod) (
      ((belay_certificate_not_after_timestamp_seconds{$release,role="Leaf"} > 0) - time() < 24 * 3600)
      < (
        belay_certificate_not_after_timestamp_seconds{$release,role="Leaf"}
        - belay_certificate_not_before_timestamp_seconds{$release,role="Leaf"}
      ) / 5
    )
  labels:
    severity: critical
  annotations:
    summary: A serving certificate of Belay's webhook is about to expire.
    description: >-
      The serving certificate of {{ $labels.namespace }}/{{ $labels.pod }} expires in {{ $value | humanizeDuration }}
      and has not been renewed. After it expires, the API server cannot call this pod. Check the pod's log for
      certificate errors.
- alert: BelayAuthorityExpires
  expr: |
    min by (namespace) (
      ((belay_certificate_not_after_timestamp_seconds{$release,role="Authority"} > 0) - time() < 30 * 24 * 3600)
      < (
        belay_certificate_not_after_timestamp_seconds{$release,role="Authority"}
        - belay_certificate_not_before_timestamp_seconds{$release,role="Authority"}
      ) / 5
    )
  labels:
    severity: warning
  annotations:
    summary: The CA certificate of Belay's webhook is about to expire.
    description: >-
      The CA certificate of Belay in {{ $labels.namespace }} expires in {{ $value | humanizeDuration }} and has not been
      rotated. After it expires, the API server cannot call the webhook. Check that the controller has a leader, and
      check the leader's log for certificate errors.

# The controller.
- alert: BelayNobodyLeads
  expr: sum by (namespace) (belay_leader{$release}) != 1
  for: 2m
  labels:
    severity: critical
  annotations:
    summary: Belay's controller does not have exactly one leader.
    description: >-
      Belay's controller has {{ $value | printf "%.0f" }} leaders in {{ $labels.namespace }}. Without a leader, no
      handover starts and every hold lasts until its deadline. Check the Lease and the controller logs.
- alert: BelayBlind
  expr: max by (namespace, kind) (belay_watch_failing{$release}) == 1
  for: 5m
  labels:
    severity: warning
  annotations:
    summary: Belay cannot watch a resource and may be using stale data.
    description: >-
      Belay in {{ $labels.namespace }} cannot watch {{ $labels.kind }} and is using cached data that may be stale. Check
      Belay's logs for failed watches, which show the missing RBAC permission or the API server error.
- alert: BelayWritesRefused
  expr: |
    sum by (namespace, kind, result) (increase(belay_writes_total{$release,result=~"Forbidden|Refused"}[10m])) > 0
    or sum by (namespace, result) (increase(belay_hold_records_total{$release,result=~"Forbidden|Refused"}[10m])) > 0
  labels:
    severity: warning
  annotations:
    summary: The API server is rejecting Belay's writes.
    description: >-
      The API server rejected {{ $value | printf "%.0f" }} {{ with $labels.kind }}{{ . }} writes{{ else }}EvictionHold
      writes by the webhook{{ end }} from Belay in {{ $labels.namespace }} in the last 10 minutes
      ({{ $labels.result }}). Forbidden means that an RBAC permission is missing. Refused means that another webhook, an
      admission policy or a quota denied the write. Check Belay's logs for the object.
- alert: BelayQueueFull
  expr: |
    sum by (namespace) (increase(belay_hold_records_total{$release,result="QueueFull"}[10m])) > 0
    or sum by (namespace, kind) (increase(belay_writes_total{$release,result="QueueFull"}[10m])) > 0
  labels:
    severity: warning
  annotations:
    summary: Belay is dropping writes because its write queue is full.
    description: >-
      Belay in {{ $labels.namespace }} dropped {{ $value | printf "%.0f" }}
      {{ with $labels.kind }}{{ . }}{{ else }}EvictionHold{{ end }} writes in the last 10 minutes because the queue was
      full. If a hold is not recorded, the eviction is allowed after 30 seconds. Raise `writesPerSecond`, or drain fewer
      nodes at the same time.

# Evictions and handovers.
- alert: BelayHoldNearDeadline
  expr: |
    min by (namespace) (
      (belay_hold_next_deadline_timestamp_seconds{$release} > 0) and on (namespace, pod) belay_leader{$release} == 1
    ) - time() < 120
  labels:
    severity: warning
  annotations:
    summary: A hold is about to expire before its pod is safe to evict.
    description: >-
      A hold of Belay in {{ $labels.namespace }} expires in {{ $value | humanizeDuration }}. The eviction is then
      allowed, even if the pod is busy or has no replacement. Run `kubectl get evictionholds -A` to see which pod is
      held and why.
- alert: BelayReplacementFailing
  expr: max by (namespace) (belay_last_pods_waiting{$release}) > 0
  labels:
    severity: warning
  annotations:
    summary: A workload's last pod has waited five minutes for a replacement that is not ready.
    description: >-
      Belay in {{ $labels.namespace }} keeps the last available pod of {{ $value | printf "%.0f" }} workloads, whose
      replacements do not become ready. Each workload goes down when its hold expires. Run
      `kubectl get evictionholds -A -o wide` to see each replacement, its node and its state.
- alert: BelayDetachedPodOverdue
  expr: max by (namespace) (belay_detached_pods_overdue{$release}) > 0
  for: 2m
  labels:
    severity: warning
  annotations:
    summary: A detached pod has outlived its hold.
    description: >-
      Belay in {{ $labels.namespace }} has neither evicted nor returned {{ $value | printf "%.0f" }} detached pods.
      Rollouts and scale-downs do not remove them. Find the pods with the annotation belay.dev/detached-from, and check the
      controller's log for rejected writes.
- alert: BelayHandoverFailed
  expr: |
    sum by (namespace, outcome) (
      increase(belay_unprotected_evictions_total{$release,outcome=~"Expired|Failed|Reverted"}[15m])
    ) > 0
  labels:
    severity: warning
  annotations:
    summary: A pod was evicted after its handover failed.
    description: >-
      {{ $value | printf "%.0f" }} handovers by Belay in {{ $labels.namespace }} ended as {{ $labels.outcome }} in the
      last 15 minutes, and their pods were evicted, so the workloads may have been unavailable. Check
      `kubectl get evictionholds -A` and the Events of the Deployments for the cause.
- alert: BelayHoldBypassed
  expr: |
    sum by (namespace) (increase(belay_unprotected_evictions_total{$release,outcome="Bypassed"}[15m])) > 0
  labels:
    severity: critical
  annotations:
    summary: A protected pod was evicted without its handover.
    description: >-
      Belay's webhook in {{ $labels.namespace }} did not deny the eviction of {{ $value | printf "%.0f" }} protected pods
      in the last 15 minutes. Run `kubectl get events -A --field-selector reason=EvictedWithoutHandover` to see the
      workloads, and check the webhook pods.
- alert: BelayPolicyNotProtected
  # The excluded reasons are a user's choice, or leave no pod unprotected.
  expr: |
    max by (namespace, reason) (
      belay_unprotected_policies{$release,reason!~"OptedOut|ZeroReplicas|GovernedByAnotherPolicy"}
    ) > 0
  for: 1h
  labels:
    severity: warning
  annotations:
    summary: A HandoverPolicy does not protect its workloads.
    description: >-
      For the last hour, {{ $value | printf "%.0f" }} HandoverPolicies of Belay in {{ $labels.namespace }} have reported
      Protected=False with the reason {{ $labels.reason }}. Run `kubectl get handoverpolicies -A` to see which.
- alert: BelayDeadlinePassed
  expr: |
    sum by (namespace) (increase(belay_eviction_reviews_total{$release,reason="DeadlinePassed"}[15m])) > 0
  labels:
    severity: warning
  annotations:
    summary: Belay allowed evictions because their holds expired.
    description: >-
      Belay in {{ $labels.namespace }} allowed {{ $value | printf "%.0f" }} evictions in the last 15 minutes of pods
      that were still busy or had no replacement at their deadline. Run `kubectl get evictionholds -A` to see which pods
      were affected.
- alert: BelayStateUnknown
  expr: |
    sum by (namespace) (increase(belay_eviction_reviews_total{$release,reason="PodStateUnknown"}[15m])) > 0
  labels:
    severity: warning
  annotations:
    summary: Belay cannot determine whether pods that are being evicted are busy.
    description: >-
      Belay in {{ $labels.namespace }} received {{ $value | printf "%.0f" }} eviction requests in the last 15 minutes
      for pods whose busy rule could not be evaluated. Run `belay explain pod` to see which expression fails.

# Conflicts with other writers.
- alert: BelayHintConflict
  expr: sum by (namespace) (increase(belay_hint_conflicts_total{$release}[1h])) > 0
  labels:
    severity: info
  annotations:
    summary: Another client is changing the busy hints that Belay sets.
    description: >-
      Belay in {{ $labels.namespace }} stopped managing {{ $value | printf "%.0f" }} busy hints in the last hour because
      another client changed or repeatedly removed them. Check the Events of the pods for the annotation or label.
- alert: BelayCostConflict
  expr: sum by (namespace) (increase(belay_deletion_cost_conflicts_total{$release}[1h])) > 0
  labels:
    severity: info
  annotations:
    summary: Another client is changing the deletion costs that Belay sets.
    description: >-
      Belay in {{ $labels.namespace }} stopped managing the deletion cost of {{ $value | printf "%.0f" }} pods in the
      last hour because another client changed or repeatedly removed it. Check the Events of the pods.
- alert: BelayStoodDown
  expr: |
    sum by (namespace, kind) (
      belay_deletion_cost_stood_down{$release} and on (namespace, pod) belay_leader{$release} == 1
    ) > 0
  for: 1h
  labels:
    severity: info
  annotations:
    summary: Belay paused deletion costs because another controller also writes them.
    description: >-
      For the last hour, Belay in {{ $labels.namespace }} has paused deletion costs for {{ $value | printf "%.0f" }}
      objects of kind {{ $labels.kind }} because another controller overwrites them. Disable deletion costs in Belay or
      in the other controller.

# Consolidation in Execute mode.
- alert: BelayStepStuck
  # Every step before the drain times out within 15 minutes.
  expr: |
    time() - min by (namespace) (
      (belay_consolidation_step_started_timestamp_seconds{$release} > 0)
      and on (namespace, pod) belay_leader{$release} == 1
    ) > 1200
  labels:
    severity: warning
  annotations:
    summary: A consolidation command has been in the same step for more than 20 minutes.
    description: >-
      A command of Belay in {{ $labels.namespace }} has been in the same step for {{ $value | humanizeDuration }}. Its
      nodes remain tainted. Run `kubectl get consolidationplan cluster -o wide` to see what the step is waiting for.
- alert: BelayCommandsWithdrawn
  expr: |
    sum by (namespace, reason) (increase(belay_consolidation_commands_withdrawn_total{$release}[1h])) >= 5
  labels:
    severity: warning
  annotations:
    summary: Belay repeatedly withdraws consolidation commands.
    description: >-
      Belay in {{ $labels.namespace }} withdrew {{ $value | printf "%.0f" }} commands in the last hour with the reason
      {{ $labels.reason }}. Each attempt taints nodes and can launch nodes, but saves nothing. Check the
      ConsolidationWithdrawn Events for the cause.

# The repeated forecast.
- alert: BelayDrainWouldBlock
  # A result that is older than 45 minutes does not show that a finding persists. The second term covers a restart of the
  # forecast's pod, which a drain also evicts.
  expr: |
    max by (namespace, workload_namespace, workload, reason) (
      belay_forecast_finding{$release,severity="Blocked",certain!="false"}
      and on (namespace, pod) time() - belay_forecast_last_success_timestamp_seconds{$release} <= 2700
    )
    or max by (namespace, workload_namespace, workload, reason) (
      max_over_time(belay_forecast_finding{$release,severity="Blocked",certain!="false"}[15m])
      unless on (namespace) belay_forecast_last_success_timestamp_seconds{$release}
    )
  for: 1h
  labels:
    severity: warning
  annotations:
    summary: A workload would block a node drain.
    description: >-
      {{ $labels.workload }} would block a node drain with the reason {{ $labels.reason }}. The page of Belay's forecast
      in {{ $labels.namespace }} has the cause and a fix.
- alert: BelayForecastStale
  expr: |
    time() - max by (namespace) (belay_forecast_last_success_timestamp_seconds{$release}) > 2700
    or absent(belay_forecast_last_success_timestamp_seconds{$release})
  for: 10m
  labels:
    severity: warning
  annotations:
    summary: Belay has no current forecast.
    description: >-
      Prometheus has no current forecast from Belay in {{ $labels.namespace }}, so BelayDrainWouldBlock cannot fire.
      Check the log of the forecast's pod, and that Prometheus scrapes it.
