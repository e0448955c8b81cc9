#!/bin/sh
# Creates the image's root file system. Usage: rootfs.sh BINARY DIRECTORY
#
# The CA bundle is for servers with a publicly trusted certificate. In a cluster, Belay uses the ServiceAccount's CA.
set -eu
program="$1"
rootfs="$2"

install -D --mode=0755 "$program" "$rootfs/usr/local/bin/belay"
install -D --mode=0644 /etc/ssl/certs/ca-certificates.crt "$rootfs/etc/ssl/certs/ca-certificates.crt"
# Modification times affect the image digest.
find "$rootfs" -exec touch --no-dereference --date="@${SOURCE_DATE_EPOCH:-0}" {} +
