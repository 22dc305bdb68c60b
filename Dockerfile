# Builds two images: `--target server` and `--target operator`.
#
# Both images have the same compiled wheel, which is built once. The operator image needs it because
# job Pods run that image and start a temporary server, which must hold a full shard. Each image contains
# Python and one virtual environment without pip. Both run as user 10001 with a read-only root file system. The server
# writes only to /data. /usr/share/doc/redoubt has the SBOM and the third-party notices.
#   docker build --target server -t redoubt-server:0.1.0 .
#   docker build --target operator -t redoubt-operator:0.1.0 .
# BASE      a Debian-like image with python3 >= 3.14; `tools/lock` pins the default by digest
# REVISION  the abbreviated commit for `redoubt-server --version`, because the build context has no .git
# VERSION   the release version for the image label
# UPDATED   any text; a new value installs the security updates again instead of using the build cache
# BUILD     release for the profile-guided server, or quick for a slower server that compiles sooner

ARG BASE=python:3.14-slim-trixie@sha256:a2b82f3c48559aa0a8446d9af49826b6e2b2016f4cd2afabfe6013ec53729170
# The licenses of everything that an image adds to its base. The build fails if a component needs another license.
ARG SERVER_LICENSES="Apache-2.0 AND 0BSD AND Artistic-2.0 AND BSD-2-Clause AND BSD-3-Clause \
AND BSD-3-Clause-Open-MPI AND BSL-1.0 AND CC0-1.0 AND GPL-3.0-or-later WITH GCC-exception-3.1 AND ICU AND ISC \
AND LGPL-2.1-only AND LGPL-2.1-or-later AND MIT AND MPL-2.0 AND NAIST-2003 AND PSF-2.0 AND Unicode-3.0 AND Zlib"
ARG OPERATOR_LICENSES="${SERVER_LICENSES} AND Apache-2.0 WITH LLVM-exception AND MIT-0 AND Unicode-DFS-2016"

# The pinned base lacks the security updates that Debian has published since. A cached layer lacks them too, so
# tools/image passes the date. The compilers start from the plain base, so that a new date compiles nothing again.
FROM ${BASE} AS base
ARG UPDATED=
RUN apt-get update && DEBIAN_FRONTEND=noninteractive apt-get upgrade -y --no-install-recommends --with-new-pkgs \
 && apt-get clean && rm -rf /var/lib/apt/lists/*

FROM ${BASE} AS tools
ENV PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1 PIP_ROOT_USER_ACTION=ignore
RUN command -v c++ >/dev/null && test -e "$(python3 -c 'import sysconfig; print(sysconfig.get_path("include"))')/Python.h" \
 || { apt-get update && apt-get install -y --no-install-recommends g++ libc6-dev \
      $(test -x /usr/bin/python3 && echo python3-dev python3-venv) && rm -rf /var/lib/apt/lists/*; }
WORKDIR /build
COPY tools/locks/compile.lock ./
RUN python3 -m venv venv && venv/bin/pip install --require-hashes --only-binary :all: --no-compile -r compile.lock

# This stage only fills the build cache. It sees neither the operator nor the commit, so that a change of those does
# not compile the server again.
FROM tools AS compiled
COPY pyproject.toml setup.py LICENSE tools/build-wheel ./
COPY server server
COPY bench bench
ARG BUILD=release
ENV REDOUBT_CACHE=/build/cache
# The build downloads the source of Lua with pip, from the same index as the packages above.
RUN case ${BUILD} in \
      release) echo REDOUBT_PROFILED=1 ;; \
      quick) echo REDOUBT_OPT_LEVEL=1 ;; \
      *) echo "BUILD must be release or quick." >&2; exit 1 ;; \
    esac >setting \
 && mkdir operator && touch README.md \
 && env "$(cat setting)" ./build-wheel venv/bin/python . draft && rm -rf draft *.egg-info

FROM compiled AS assembly
COPY README.md ./
COPY operator operator
ARG REVISION=00000000
RUN env "$(cat setting)" REDOUBT_REVISION=${REVISION} ./build-wheel venv/bin/python . dist
COPY --from=base /var/lib/dpkg/status base/status
COPY tools/locks locks
COPY tools/container container

FROM assembly AS server-files
ARG SERVER_LICENSES
RUN container/assemble server "${SERVER_LICENSES}"

FROM assembly AS operator-files
ARG OPERATOR_LICENSES
RUN container/assemble operator "${OPERATOR_LICENSES}"

FROM base AS server
ARG BASE
ARG SERVER_LICENSES
ARG REVISION=00000000
ARG VERSION=
ARG BUILD=release
LABEL org.opencontainers.image.title="redoubt-server" \
      org.opencontainers.image.description="Redis-compatible in-memory data store" \
      org.opencontainers.image.licenses="${SERVER_LICENSES}" \
      org.opencontainers.image.base.name="${BASE}" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      dev.redoubt.optimization="${BUILD}"
COPY --from=server-files /opt/redoubt-server /opt/redoubt-server
COPY --from=server-files /build/doc /usr/share/doc/redoubt
# The Python images have no bytecode for the standard library, and a container cannot write any. This run writes the
# bytecode that every start needs.
RUN /opt/redoubt-server/bin/redoubt-server --version
ENV PATH=/opt/redoubt-server/bin:$PATH PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
RUN mkdir -p /data && chown 10001:10001 /data
WORKDIR /data
VOLUME /data
USER 10001:10001
EXPOSE 6379 16379 9121
ENTRYPOINT ["redoubt-server"]
# Without arguments of its own a container keeps its data within three fifths of its memory limit.
CMD ["--maxmemory-container-percent", "60"]

FROM base AS operator
ARG BASE
ARG OPERATOR_LICENSES
ARG REVISION=00000000
ARG VERSION=
ARG BUILD=release
LABEL org.opencontainers.image.title="redoubt-operator" \
      org.opencontainers.image.description="Kubernetes operator of Redoubt clusters" \
      org.opencontainers.image.licenses="${OPERATOR_LICENSES}" \
      org.opencontainers.image.base.name="${BASE}" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      dev.redoubt.optimization="${BUILD}"
COPY --from=operator-files /opt/redoubt-operator /opt/redoubt-operator
COPY --from=operator-files /build/doc /usr/share/doc/redoubt
RUN for program in operator backup server; do "/opt/redoubt-operator/bin/redoubt-$program" --version || exit 1; done
ENV PATH=/opt/redoubt-operator/bin:$PATH PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
WORKDIR /
USER 10001:10001
EXPOSE 8080
ENTRYPOINT ["redoubt-operator"]
