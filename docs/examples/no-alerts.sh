#!/bin/sh
# For `belay drain --until`: succeeds if Prometheus has no pending or firing alert with the severity critical.
# IGNORED_ALERTS lists the names of alerts to ignore, separated by spaces or commas. Needs curl and jq.
set -eu

case $#:${1:-} in
  1:[!-]*) url=$1 ;;
  *)
    echo "usage: [IGNORED_ALERTS=NAME,...] no-alerts.sh PROMETHEUS_URL" >&2
    exit 2
    ;;
esac

response=$(curl --fail --silent --show-error --max-time 30 --data-urlencode query=ALERTS "${url%/}/api/v1/query")

# A Prometheus without rules also has no alerts. Watchdog always fires, so it shows that rules are evaluated.
result=$(printf '%s' "$response" | jq --raw-output --arg ignored "${IGNORED_ALERTS:-}" '
  [.data.result[]?.metric] as $alerts
  | [$alerts[] | select(.severity == "critical") | .alertname] as $all_critical
  | ($all_critical - [$ignored | splits("[\\s,]+")] | unique) as $critical
  | if .status != "success" or (.warnings | length) > 0 then "the query failed, or its result is incomplete"
    elif all($alerts[]; .alertname != "Watchdog") then "the alert Watchdog is missing"
    elif $critical != [] then "critical alerts that are not in IGNORED_ALERTS: " + ($critical | join(", "))
    else "ok"
    end')

if [ "$result" != ok ]; then
  echo "Prometheus: ${result:-empty response}" >&2
  exit 1
fi
