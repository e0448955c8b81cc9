#!/bin/sh
# Reboots the nodes that need it. No node starts after 05:00, or during a critical alert.
# Needs label-reboots.sh, reboot.sh and no-alerts.sh in its directory. Further arguments are flags for `belay drain`.
# If NOTIFY_URL is set, posts {"text": "RESULT AND SUMMARY"} to it after every run, except with --dry-run.
set -eu

case ${1:-} in
  "" | -*)
    echo "usage: nightly.sh PROMETHEUS_URL [FLAG...]" >&2
    exit 2
    ;;
esac

export PROMETHEUS_URL="$1"
shift
cd "$(dirname "$0")"

is_dry_run=false
for flag in "$@"; do
  case $flag in
    --dry-run | --dry-run=client | --dry-run=server) is_dry_run=true ;;
  esac
done

# Runs a command, and forwards a signal to it. Otherwise Belay would continue to reboot nodes after this script is stopped.
run_stoppable() {
  "$@" &
  child=$!
  trap 'kill "$child" 2> /dev/null' HUP INT TERM

  # A signal interrupts `wait` while the command is still stopping.
  while :; do
    child_status=0
    wait "$child" || child_status=$?
    kill -0 "$child" 2> /dev/null || break
  done

  trap - HUP INT TERM
  return "$child_status"
}

# shellcheck disable=SC2016 # Belay evaluates the condition before each node.
may_start_node='
  [ "$(date +%H)" -lt 5 ] || { echo "no node starts after 05:00" >&2; exit 1; }
  ./no-alerts.sh "$PROMETHEUS_URL"'

reboot_nodes() {
  run_stoppable ./label-reboots.sh || return
  nodes=$(kubectl get nodes --selector reboot-required=true --output name) || return

  if [ -z "$nodes" ]; then
    echo "No node needs a reboot."
  else
    run_stoppable belay drain --selector reboot-required=true --yes --exec ./reboot.sh \
      --until "$may_start_node" "$@"
  fi
}

reboot_nodes_with_lock() {
  # The lock remains after a failure. Otherwise a bad update would break one more node every night.
  if ! mkdir nightly.lock; then
    echo "an earlier run failed or is still running; check the nodes, and then remove $PWD/nightly.lock"
    return 1
  fi

  reboot_nodes "$@" || return
  rmdir nightly.lock
}

# Belay's last lines are its summary, and the cause of a stop.
notify() {
  tail -n 25 "$log" |
    jq --raw-input --slurp --arg result "$1" '{text: ($result + "\n\n" + .)}' |
    curl --fail --silent --show-error --max-time 30 --retry 3 --output /dev/null \
      --header 'Content-Type: application/json' --data-binary @- --url "$NOTIFY_URL"
}

if "$is_dry_run"; then
  reboot_nodes "$@" || exit
  exit 0
fi

log=$(mktemp "$PWD/nightly-$(date +%F)-XXXXXX.log")
status=0
reboot_nodes_with_lock "$@" > "$log" 2>&1 || status=$?
cat "$log"

if [ "$status" -eq 0 ]; then
  result="The nightly reboots succeeded."
else
  result="The nightly reboots FAILED with exit code $status. The log is $log on $(uname -n)."
  result="$result Later runs fail until you check the nodes and remove $PWD/nightly.lock."
fi

if [ -n "${NOTIFY_URL:-}" ] && ! notify "$result"; then
  echo "cannot post the summary to NOTIFY_URL" >&2
  [ "$status" -ne 0 ] || status=1
fi
exit "$status"
