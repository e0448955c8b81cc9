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

# These options reduce the binary's size. They apply only to the link, after each crate was optimized as the `dist`
# profile says. Fat LTO merges the copies of a generic function that several crates contain. It is too slow for the
# profile, which also links every benchmark. Unlike -inline-threshold, these thresholds keep the lower ones of the crates
# that are optimized for size (`getInlineParams` in LLVM's InlineCost.cpp).
set -- -C lto=fat -C opt-level=2 -C llvm-args=-inlinedefault-threshold=100 -C llvm-args=-inlinehint-threshold=100
# Only on this platform does Rust link with LLD, which can merge identical functions.
if [ "$platform" = x86_64-unknown-linux-gnu ]; then
    set -- "$@" -C link-arg=-Wl,--icf=all
fi
# A static binary applies its relocations itself. glibc supports packed ones since 2.36 (DT_RELR in its NEWS file).
if printf '%s\n' "glibc 2.36" "$(getconf GNU_LIBC_VERSION)" | sort --version-sort --check=quiet; then
    set -- "$@" -C link-arg=-Wl,-z,pack-relative-relocs
fi
# The package `belay` only parses arguments and assembles the crates. The profile cannot optimize it for size, because its
# level would also apply to the link. Cargo does not inherit `strip` for a package that has its own settings.
cargo rustc --profile dist --locked --package belay --bin belay --target "$platform" --target-dir "$target_folder" \
    --config 'profile.dist.package.belay.opt-level="z"' -- -C strip=symbols "$@" >&2
echo "$target_folder/$platform/dist/belay"
