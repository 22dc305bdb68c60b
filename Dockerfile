# Builds two images: `--target server` and `--target operator`.
#
# Both images have the same compiled, profile-guided wheel, which is built once. The operator image needs it because
# job Pods run that image and start a temporary server, which must hold a full shard. Each image contains
# Python and one virtual environment without pip. Both run as user 10001 with a read-only root file system. The server
# writes only to /data.
#   docker build --target server -t redoubt-server:0.1.0 .
#   docker build --target operator -t redoubt-operator:0.1.0 .
# BASE      a Debian-like image with apt, or an image with python3 >= 3.11, its headers, pip, venv and a C compiler
# REVISION  the abbreviated commit for `redoubt-server --version`, because the build context has no .git
# VERSION   the release version for the image label
# OPT_LEVEL the optimization level of the C compiler; 1 builds faster
# PROFILED  1 for the profile-guided build, 0 for the faster plain build

ARG BASE=python:3.11-slim-bookworm

FROM ${BASE} AS tools
ENV PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1 PIP_ROOT_USER_ACTION=ignore
RUN command -v cc >/dev/null && test -e "$(python3 -c 'import sysconfig; print(sysconfig.get_path("include"))')/Python.h" \
 || { apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev \
      $(test -x /usr/bin/python3 && echo python3-dev python3-venv) && rm -rf /var/lib/apt/lists/*; }
WORKDIR /build
# This layer is cached until `tools/lock` changes the lock files.
COPY tools/locks ./
RUN python3 -m venv venv && venv/bin/pip install --require-hashes -r compile.lock \
 && for extra in server operator; do \
      python3 -m venv --without-pip "/opt/redoubt-$extra" \
      && venv/bin/pip --python "/opt/redoubt-$extra/bin/python" install --require-hashes -r "$extra.lock" || exit 1; \
    done
COPY pyproject.toml setup.py README.md LICENSE ./
COPY server server
COPY operator operator

FROM tools AS compiled
ARG REVISION=00000000
ARG OPT_LEVEL=2
ARG PROFILED=1
COPY bench bench
# The build downloads the source of Lua with pip, from the same index as the packages above.
RUN REDOUBT_REVISION=${REVISION} REDOUBT_MYPYC=1 REDOUBT_OPT_LEVEL=${OPT_LEVEL} REDOUBT_PROFILED=${PROFILED} \
    venv/bin/pip wheel --no-deps --no-build-isolation --wheel-dir dist .
# The Kubernetes client's thousand generated models are never imported. Without their bytecode, the operator image is
# 25 MB smaller.
RUN for extra in server operator; do \
      venv/bin/pip --python "/opt/redoubt-$extra/bin/python" install --no-deps dist/*.whl || exit 1; \
    done \
 && find /opt/redoubt-operator -path '*/kubernetes/*client/models/__pycache__' -exec rm -rf {} +

FROM ${BASE} AS server
ARG REVISION=00000000
ARG VERSION=
LABEL org.opencontainers.image.title="redoubt-server" \
      org.opencontainers.image.description="Redis-compatible in-memory data store" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"
COPY --from=compiled /opt/redoubt-server /opt/redoubt-server
ENV PATH=/opt/redoubt-server/bin:$PATH PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
RUN mkdir -p /data && chown 10001:10001 /data
WORKDIR /data
VOLUME /data
USER 10001:10001
EXPOSE 6379 16379 9121
ENTRYPOINT ["redoubt-server"]
# Without arguments of its own a container keeps its data within three fifths of its memory limit.
CMD ["--maxmemory-container-percent", "60"]

FROM ${BASE} AS operator
ARG REVISION=00000000
ARG VERSION=
LABEL org.opencontainers.image.title="redoubt-operator" \
      org.opencontainers.image.description="Kubernetes operator of Redoubt clusters" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"
COPY --from=compiled /opt/redoubt-operator /opt/redoubt-operator
ENV PATH=/opt/redoubt-operator/bin:$PATH PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
WORKDIR /
USER 10001:10001
EXPOSE 8080
ENTRYPOINT ["redoubt-operator"]
