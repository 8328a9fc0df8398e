FROM debian:trixie-slim
ARG PACKAGES="postgresql patroni python3-etcd etcd-server etcd-client"
# The user has a fixed ID, so that it owns the volumes after every build.
RUN useradd --system --uid 999 --home-dir /var/lib/postgresql postgres \
 && apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends $PACKAGES \
 && rm -rf /var/lib/apt/lists/* /var/lib/postgresql/* /etc/postgresql/* \
 && ln -s /usr/lib/postgresql/*/bin /usr/lib/postgresql/bin
ENV PATH=/usr/lib/postgresql/bin:$PATH
