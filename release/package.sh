#!/usr/bin/env bash
# Creates the files of a release. Runs on Linux, in the release workflow or locally; see contributing/release.md.
set -euo pipefail

root=$(realpath "$(dirname "$0")/..")
version=$(sed -n '/^\[workspace.package\]/,/^\[/s/^version = "\(.*\)"/\1/p' "$root/Cargo.toml")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

usage() {
    cat >&2 <<'USAGE'
Usage: release/package.sh COMMAND

  version                          Print the version. Fails if Cargo.toml and Chart.yaml disagree.
  archive DIR TARGET BINARY        Write the CLI archive for a Rust target to DIR.
  krew DIR URL                     Write the krew manifest DIR/belay.yaml for the archives in DIR.
  chart DIR URL IMAGE [FLAG...]    Write the chart to DIR. FLAGs are passed to `helm package`.
  checksums DIR                    Write DIR/SHA256SUMS for all files in DIR.

URL is the web address of the repository. IMAGE is REGISTRY/REPOSITORY, without a tag.
USAGE
    exit 2
}

fail() {
    echo "package.sh: $*" >&2
    exit 1
}

# Prints the operating system and architecture of a Rust target, as krew names them.
platform() {
    case $1 in
        x86_64-unknown-linux-musl) echo linux amd64 ;;
        aarch64-unknown-linux-musl) echo linux arm64 ;;
        x86_64-apple-darwin) echo darwin amd64 ;;
        aarch64-apple-darwin) echo darwin arm64 ;;
        x86_64-pc-windows-msvc) echo windows amd64 ;;
        *) fail "unsupported TARGET $1; use a Rust target such as x86_64-unknown-linux-musl" ;;
    esac
}

binary_name() {
    if [[ $1 == *-windows-* ]]; then echo belay.exe; else echo belay; fi
}

check_url() {
    [[ $1 =~ ^https://[A-Za-z0-9._:/-]*[^/]$ ]] || fail "URL $1 must start with https:// and must not end with a slash"
    [[ $1 != *.git ]] || fail "URL $1 is the address for cloning; omit .git"
}

check_file() {
    [[ -f $1 && -s $1 ]] || fail "$1 is missing, empty or not a file; create it again"
}

print_version() {
    local key
    for key in version appVersion; do
        grep -qxF "$key: $version" "$root/charts/belay/Chart.yaml" ||
            fail "$key in Chart.yaml differs from version $version in Cargo.toml"
    done
    echo "$version"
}

# The names must match [package.metadata.binstall] in Cargo.toml.
archive() {
    local dir=$1 target=$2 binary=$3 name="belay-$version-$2"
    platform "$target" >/dev/null
    check_file "$binary"
    install -D --mode=0755 "$binary" "$work/$name/$(binary_name "$target")"
    install --mode=0644 "$root/LICENSE" "$root/NOTICE" "$work/$name"
    # Fixed times, owners and order make the archive reproducible.
    local time=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct)}
    find "$work/$name" -exec touch --date="@$time" {} +
    mkdir -p "$dir"
    if [[ $target == *-windows-* ]]; then
        (cd "$work" && TZ=UTC zip -qX "$name.zip" "$name"/*)
        mv "$work/$name.zip" "$dir/"
    else
        tar --create --directory="$work" --sort=name --owner=0 --group=0 --numeric-owner "$name" |
            gzip --no-name >"$dir/$name.tar.gz"
    fi
}

krew() {
    local dir=$1 url=$2 file name target os_arch
    check_url "$url"
    shopt -s nullglob
    local archives=("$dir/belay-$version-"*.{tar.gz,zip})
    ((${#archives[@]})) || fail "$dir contains no archive of version $version"
    cat >"$work/belay.yaml" <<YAML
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: belay
spec:
  version: v$version
  homepage: $url
  shortDescription: Forecast drains, and drain nodes safely
  description: |
    Forecasts what a node drain, cluster upgrade or zone outage will break, and
    starts replacement pods before evictions that would cause downtime. Also
    shows which nodes can be removed, and how many nodes pending pods need.
  platforms:
YAML
    for file in "${archives[@]}"; do
        check_file "$file"
        name=$(basename "${file%.tar.gz}" .zip)
        target=${name#"belay-$version-"}
        os_arch=$(platform "$target")
        cat >>"$work/belay.yaml" <<YAML
    - selector:
        matchLabels:
          os: ${os_arch% *}
          arch: ${os_arch#* }
      uri: $url/releases/download/v$version/$(basename "$file")
      sha256: "$(sha256sum <"$file" | cut -d ' ' -f 1)"
      files:
        - from: $name/*
          to: .
      bin: $(binary_name "$target")
YAML
    done
    mv "$work/belay.yaml" "$dir/"
}

# Replaces a pattern in a file, and fails if the file no longer contains the pattern.
replace() {
    grep -q -- "$2" "$1" || fail "${1#"$work/"} does not contain $2"
    sed -i "s#$2#$3#g" "$1"
}

# The chart in the repository has no addresses. The packaged copy gets those of the release.
chart() {
    local dir=$1 url=$2 image=$3 copy="$work/belay"
    shift 3
    check_url "$url"
    [[ $image =~ ^[a-z0-9.:-]+/[a-z0-9._/-]*[a-z0-9]$ ]] ||
        fail "IMAGE $image must be REGISTRY/REPOSITORY, in lower case and without a tag"
    local registry=${image%%/*} repository=${image#*/} pages="$url/blob/v$version"
    [[ $registry == *[.:]* || $registry == localhost ]] || fail "IMAGE $image must start with the host of its registry"
    cp -R "$root/charts/belay" "$copy"

    replace "$copy/values.yaml" '^  registry: ""$' "  registry: \"$registry\""
    replace "$copy/files/defaults.json" '"registry": ""' "\"registry\": \"$registry\""
    local file
    for file in values.yaml files/defaults.json Chart.yaml; do
        replace "$copy/$file" belay-dev/belay "$repository"
    done
    replace "$copy/Chart.yaml" '^      image: ' "&$registry/"
    for file in values.yaml files/defaults.json; do
        replace "$copy/$file" '\([ "]\)\(docs/operations/runbooks\.md\)' "\\1$pages/\\2"
    done
    replace "$copy/README.md" '](\.\./\.\./' "]($pages/"
    printf 'home: %s\nsources:\n  - %s\n' "$url" "$url" >>"$copy/Chart.yaml"

    helm package "$copy" --destination "$dir" "$@"
}

checksums() {
    [[ -d $1 ]] || fail "DIR $1 is not a directory"
    local empty
    empty=$(find -H "$1" -maxdepth 1 -type f ! -name SHA256SUMS -empty -print -quit)
    [[ -z $empty ]] || check_file "$empty"
    (cd "$1" && find . -maxdepth 1 -type f ! -name SHA256SUMS -printf '%P\0' | sort -z | xargs -0r sha256sum) >"$work/sums"
    [[ -s $work/sums ]] || fail "$1 contains no files"
    mv "$work/sums" "$1/SHA256SUMS"
}

case "${1:-}:$#" in
    version:1) print_version ;;
    archive:4 | krew:3 | checksums:2) "$@" ;;
    chart:*) if (($# >= 4)); then "$@"; else usage; fi ;;
    *) usage ;;
esac
