# syntax=docker/dockerfile:1
# Belay's image: one static binary that runs as non-root, with no shell or package manager.

# For a release, pin the builder by digest: --build-arg RUST_IMAGE=rust@sha256:… (see contributing/release.md).
ARG RUST_IMAGE=rust:1.95-slim-bookworm

FROM ${RUST_IMAGE} AS build
ARG TARGETPLATFORM
# Modification time of the image's files, in seconds since 1970. A release uses the commit time.
ARG SOURCE_DATE_EPOCH=0
WORKDIR /src
COPY . .
# The cache mounts avoid recompiling the dependencies after a source change. Each platform has a separate target
# directory, so that builds do not overwrite each other.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target,id=belay-target-${TARGETPLATFORM} \
    image/rootfs.sh "$(image/build.sh)" /rootfs

FROM scratch
LABEL org.opencontainers.image.title="belay" \
      org.opencontainers.image.description="Delays Kubernetes pod evictions until a replacement is available or a job has finished" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /rootfs /
# A numeric user lets the kubelet verify `runAsNonRoot` without /etc/passwd.
USER 65532:65532
# Return freed memory to the operating system immediately. Otherwise, idle threads retain the memory that the initial
# list used: 72 MiB instead of 42 MiB with 10,000 pods.
ENV MIMALLOC_PURGE_DELAY=0
EXPOSE 8443 8080
ENTRYPOINT ["/usr/local/bin/belay"]
