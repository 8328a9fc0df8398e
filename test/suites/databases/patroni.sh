#!/usr/bin/env bash
# Makes the image localhost/apps/patroni from the packages in the Dockerfile of examples/postgres. It also has HAProxy, for the benchmark.
#
#	patroni.sh OUTPUT.tar
set -euo pipefail
here=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
. "$here/../../tools/images.sh"

read -ra packages < <(sed -n 's/^ARG PACKAGES="\(.*\)"$/\1/p' "$here/../../../examples/postgres/Dockerfile")
# Patroni needs Python, but not the clients of other stores than etcd.
unneeded=${unneeded/"python3.*|libpython.*"/"python3-(consul.*|kazoo|kubernetes|pysyncobj)"}
postgres_root "$work/patroni" "${packages[@]}" haproxy libc-bin
rm -f "$work"/patroni/usr/lib/postgresql/*/lib/llvmjit.so # the image lacks its library, which would fail the queries of pg_rewind
# Without compiled files, each start of Python takes seconds.
chroot "$work/patroni" sh -c 'python3 -m compileall -q --invalidation-mode unchecked-hash /usr/lib/python3*'
image localhost/apps/patroni "$work/patroni" '{"Env":["PATH=/usr/lib/postgresql/bin:/usr/bin:/usr/sbin"]}'
save "$1"
