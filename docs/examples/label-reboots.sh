#!/bin/sh
# Sets the label reboot-required on every Debian or Ubuntu node, to true or false. Fails if a node cannot be checked.
set -eu

if [ $# -ne 0 ]; then
  echo "usage: label-reboots.sh, without arguments; it labels every node" >&2
  exit 2
fi

# Only optional packages, such as unattended-upgrades, create the marker file. A kernel that was installed after the boot
# therefore counts too. dpkg keeps a file's modification time, so the check uses the time of its last status change.
# shellcheck disable=SC2016 # The node's shell expands the variables.
check='
  [ -e /var/run/reboot-required ] && exit 0
  booted=$(sed -n "s/^btime //p" /proc/stat) || exit 2
  kernels=$(find /boot/ -maxdepth 1 -name "vmlinu[xz]-*" -newerct "@$booted") || exit 2
  [ -n "$kernels" ]'

nodes=$(kubectl get nodes --output 'jsonpath={.items[*].metadata.name}')

for node in $nodes; do
  status=0
  ssh -n -o BatchMode=yes -o ConnectTimeout=5 -o ServerAliveInterval=5 "$node" "$check" || status=$?

  case $status in
    0) required=true ;;
    1) required=false ;;
    *)
      echo "cannot check whether $node needs a reboot" >&2
      exit 1
      ;;
  esac
  kubectl label node "$node" --overwrite "reboot-required=$required"
done
