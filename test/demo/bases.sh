#!/usr/bin/env bash
# Makes stand-ins for the two public images that examples/guestbook names, because a lab has no internet. They have the real Python and PostgreSQL, in
# the versions of this distribution.
#
#	bases.sh OUTPUT.tar
set -euo pipefail
output=$(realpath -m "${1:?usage: bases.sh OUTPUT.tar}")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. test/tools/images.sh
path='"PATH=/usr/sbin:/usr/bin:/sbin:/bin:/usr/lib/postgresql/bin"'

postgres_root "$work/postgres"
install -m 755 examples/voting/postgres.sh "$work/postgres/entrypoint"
image postgres:18 "$work/postgres" "{\"Env\":[$path],\"User\":\"postgres\",\"Entrypoint\":[\"/entrypoint\"],\"StopSignal\":\"SIGINT\"}"

unneeded=${unneeded/'python3.*|libpython.*|'/}
root "$work/python" python3-pip python3-psycopg2
# The pip of Debian 13 does not start without this file, which a package's script would write.
cat "$work"/python/usr/share/ca-certificates/mozilla/*.crt | install -D -m 644 /dev/stdin "$work/python/etc/ssl/certs/ca-certificates.crt"
# pip finds the driver installed, under the name of its wheel.
install -D -m 644 /dev/stdin "$work/python/usr/lib/python3/dist-packages/psycopg2_binary-2.9.dist-info/METADATA" <<<$'Metadata-Version: 2.1\nName: psycopg2-binary\nVersion: 2.9'
image python:3-slim "$work/python" "{\"Env\":[$path,\"PIP_BREAK_SYSTEM_PACKAGES=1\",\"PIP_NO_INDEX=1\",\"PIP_ROOT_USER_ACTION=ignore\"]}"
save "$output"
