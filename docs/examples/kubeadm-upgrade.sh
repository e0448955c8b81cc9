#!/bin/sh
# For `belay drain --exec`: upgrades a kubeadm node that uses apt. You can repeat it after a failure.
# With --download, for `belay drain --until`: only downloads the packages, while the node still runs its pods.
set -eu

usage() {
  echo "usage: kubeadm-upgrade.sh VERSION [--download], with a version such as 1.34.3" >&2
  exit 2
}

case $#:${2:-} in
  1: | 2:--download) version=${1#v} ;;
  *) usage ;;
esac
printf '%s\n' "$version" | grep -Eqx '[0-9]+\.[0-9]+\.[0-9]+' || usage
: "${BELAY_NODE:?set it to the name of a node, or run this script from belay drain}"

remote() { ssh -n -o BatchMode=yes -o ConnectTimeout=5 -o ServerAliveInterval=5 "$BELAY_NODE" sudo -n "$@"; }

# Repeats an apt command while another process, such as an automatic update, has a lock. DPkg::Lock::Timeout would not
# cover `apt-get update`, downloads or `apt-mark`. Belay's --timeout ends this loop.
# Only lock errors are written to stderr, so a caller that discards the output still shows why it waits.
remote_apt() {
  until output=$(remote env LC_ALL=C DEBIAN_FRONTEND=noninteractive "$@" 2>&1); do
    case $output in
      *"Could not get lock"* | *"locked by another process"*)
        printf '%s\n' "$output" >&2
        sleep 10
        ;;
      *)
        printf '%s\n' "$output"
        return 1
        ;;
    esac
  done
  printf '%s\n' "$output"
}

apt_install() { remote_apt apt-get install --yes --allow-change-held-packages "$@"; }

download_packages() {
  apt_install --download-only "$@" "'kubeadm=$version-*'" "'kubelet=$version-*'" "'kubectl=$version-*'"
}

install_package() {
  apt_install "'$1=$version-*'"
  remote_apt apt-mark hold "$1"
}

# A kubelet must not be newer than the API server.
server=$(kubectl get --raw /version)
case $server in
  *"\"v$version\""*) ;;
  *)
    echo "the API server does not have version $version; upgrade the control plane first" >&2
    exit 1
    ;;
esac

# If the packages are on the node already, the upgrade needs no repository.
if ! download_packages --no-download > /dev/null; then
  remote_apt apt-get update
  download_packages
fi
if [ $# -eq 2 ]; then
  exit 0
fi

install_package kubeadm
remote kubeadm upgrade node

install_package kubelet
install_package kubectl
remote systemctl daemon-reload
remote systemctl restart kubelet
