# See docs/guides/pull-requests.md. The hook runs the belay binary on the PATH.
- id: belay-forecast
  name: belay forecast
  description: Check Kubernetes manifests for blocked drains, downtime and data loss.
  language: system
  entry: belay forecast --assume-cluster
  args: [--fail-on=data-loss, -f, manifests]
  # The staged files alone can have a workload without its PodDisruptionBudget, or the reverse.
  pass_filenames: false
  # Otherwise, pre-commit skips the hook for a commit that only deletes files.
  always_run: true
