# From the root of the repository:   docker build -f deploy/docker/Dockerfile -t phalanx .
#
# Both images may be others: any with Rust 1.100, bash and a C compiler to build in; any with a glibc that is no older to run in,
# a shell is not needed:             docker build --build-arg BASE_IMAGE=... -f deploy/docker/Dockerfile -t phalanx .
#
# A faster binary, a longer build:   docker build --build-arg PGO=true -f deploy/docker/Dockerfile -t phalanx .
#
# Its commit in `--version`:         docker build --build-arg PHALANX_BUILD=$(git rev-parse --short=8 HEAD) ...
ARG BUILD_IMAGE=rust:1.100-slim-bookworm
ARG BASE_IMAGE=debian:bookworm-slim
# Only the training for PGO runs Python, and that of Debian 12 is too old for it.
ARG PYTHON_IMAGE=python:3.14-slim-bookworm

FROM ${PYTHON_IMAGE} AS python

FROM ${BUILD_IMAGE} AS build
ARG PGO=false
ARG PHALANX_BUILD
WORKDIR /source
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/source/target \
    --mount=from=python,source=/usr/local,target=/python \
    case $PGO in \
      true) binary=target/pgo/phalanx && rustup component add llvm-tools \
        && apt-get update && apt-get install --yes --no-install-recommends libexpat1 libffi8 libsqlite3-0 \
        && cp --archive /python/. /usr/local && ldconfig \
        && deploy/pgo/build ;; \
      false) binary=target/release/phalanx && cargo build --locked --release -p phalanx-cli ;; \
      *) echo "PGO must be true or false" >&2 && exit 2 ;; \
    esac \
    && deploy/docker/stage "$binary" /

FROM ${BASE_IMAGE}
COPY --from=build /image /
COPY --from=build --chown=10001:10001 /data /var/lib/phalanx
USER 10001:10001
VOLUME /var/lib/phalanx
EXPOSE 7420 7520 7620
# SIGTERM hands the node's leaderships over; it takes up to 11 seconds: docker stop --time 30.
STOPSIGNAL SIGTERM
# Fails unless the node is ready. It needs no certificate and no login.
HEALTHCHECK --interval=10s --timeout=5s --start-period=2m \
    CMD ["phalanx", "check", "node"]
ENTRYPOINT ["phalanx"]
CMD ["server", "--config", "/etc/phalanx/phalanx.toml"]
