#!/usr/bin/env bash
# Creates the files of a release. Runs on Linux, in the release workflow or locally; see contributing/release.md.
set -euo pipefail
shopt -s nullglob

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
  checksums DIR                    Check the archives and the krew manifest, and write DIR/SHA256SUMS.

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
    # The message omits the URL, because a user name in it can be a token.
    [[ $1 != *@* ]] || fail "URL must not contain a user name or password; use the repository's https:// web address"
    [[ $1 == https://?* && $1 != */ ]] || fail "URL $1 must start with https:// and must not end with a slash"
    [[ $1 != *[!A-Za-z0-9._:/-]* ]] || fail "URL $1 can contain only letters, digits and the characters ._:/-"
    [[ $1 != *.git ]] || fail "URL $1 is the address for cloning; omit .git"
}

check_file() {
    [[ -f $1 && -s $1 ]] || fail "$1 is missing, empty or not a file; create it again"
}

# Prints the name of a CLI archive without its extension, which is also the name of the directory in it.
archive_name() {
    basename "${1%.tar.gz}" .zip
}

# Fails unless a file is a complete CLI archive of this version, and contains the binary.
check_archive() {
    local name target binary
    name=$(archive_name "$1")
    target=${name#"belay-$version-"}
    (platform "$target") >/dev/null 2>&1 || fail "$1 is not an archive of version $version for a supported target; remove it"
    check_file "$1"
    binary=$name/$(binary_name "$target")
    if [[ $1 == *.zip ]]; then
        unzip -tq "$1" && unzip -l "$1" "$binary"
    else
        tar --list --gzip --file=- "$binary" <"$1"
    fi >/dev/null || fail "$1 is damaged or lacks $binary; create it again"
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
    [[ $time =~ ^[0-9]+$ ]] || fail "set SOURCE_DATE_EPOCH to the seconds since 1970, instead of '$time'"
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

# Writes the krew manifest for the archives in a directory to $work/belay.yaml.
render_krew() {
    local dir=$1 url=$2 file name target os_arch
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
        check_archive "$file"
        name=$(archive_name "$file")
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
}

krew() {
    check_url "$2"
    render_krew "$1" "$2"
    mv "$work/belay.yaml" "$1/"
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
    local empty file
    empty=$(find -H "$1" -maxdepth 1 -type f ! -name SHA256SUMS -empty -print -quit)
    [[ -z $empty ]] || check_file "$empty"
    for file in "$1"/*.{tar.gz,zip}; do check_archive "$file"; done
    for file in "$1"/belay-*; do
        [[ ${file##*/} == "belay-$version"[.-]* ]] || fail "$file is not a file of version $version; remove it"
    done
    for file in "$1"/*.tgz; do gzip --test <"$file" || fail "$file is damaged; create it again"; done
    if [[ -e $1/belay.yaml ]]; then
        render_krew "$1" "$(sed -n 's/^  homepage: //p' "$1/belay.yaml")"
        cmp --silent "$work/belay.yaml" "$1/belay.yaml" ||
            fail "$1/belay.yaml does not match the archives; run the command krew again"
    fi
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
