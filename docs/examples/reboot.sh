#!/bin/sh
# For `belay drain --exec`: reboots the node, and returns when it has a new boot ID.
set -eu

: "${BELAY_NODE:?set it to the name of a node, or run this script from belay drain}"

remote() { ssh -n -o BatchMode=yes -o ConnectTimeout=5 -o ServerAliveInterval=5 "$BELAY_NODE" "$@"; }
boot_id() { remote cat /proc/sys/kernel/random/boot_id; }

old=$(boot_id)

# ssh exits with code 255 if the reboot drops the connection.
remote sudo -n systemctl reboot || [ $? -eq 255 ]

# Belay's --timeout ends this loop if the node does not return.
until new=$(boot_id) && [ "$new" != "$old" ]; do
  sleep 5
done
