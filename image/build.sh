#!/bin/sh
# Builds the image's static binary, and prints its path.
#
# Static linking leaves no libraries in the image to update. Static glibc still reads /etc/resolv.conf and /etc/hosts,
# which Kubernetes mounts in every container. It can crash if it loads an NSS plugin, so this binary is only for the
# image, which has none. `--target` keeps the flags from build scripts and procedural macros, which cannot be static.
set -eu
cd "$(dirname "$0")/.."

# Use canonical paths, as the compilers do.
sources="$(pwd -P)"
cargo_home="$(realpath -m "${CARGO_HOME:-$HOME/.cargo}")"
target_folder="$(realpath -m "${CARGO_TARGET_DIR:-target}")"
platform="$(rustc -vV | sed -n 's/^host: //p')"

# Remove the build paths from the binary.
RUSTFLAGS="-C target-feature=+crt-static"
CFLAGS=""
for path in "$sources=/belay" "$target_folder=/belay/target" "$cargo_home=/cargo"; do
    RUSTFLAGS="$RUSTFLAGS --remap-path-prefix=$path"
    CFLAGS="$CFLAGS -ffile-prefix-map=$path"
done
export RUSTFLAGS CFLAGS

cargo build --release --locked --package belay --bin belay --target "$platform" --target-dir "$target_folder" >&2
echo "$target_folder/$platform/release/belay"
