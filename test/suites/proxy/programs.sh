#!/usr/bin/env bash
# Unpacks the servers and clients of the tests into a directory, which is their root when they run.
#
#	test/tools/suite.sh bookworm test/suites/proxy/programs.sh FOLDER
set -euo pipefail
here=$(dirname "${BASH_SOURCE[0]}")
root=${1:?usage: programs.sh FOLDER}
packages=$(apt-get -s --no-install-recommends install curl gunicorn nginx nodejs python3-boto3 python3-grpcio uwsgi-plugin-python3 |
	grep -oP '^Inst \K\S+')
# shellcheck disable=SC2086 # one package a word
"$here/../../tools/unpack.sh" "$root" $packages
mkdir -p "$root"/{dev,proc,tmp,testdata,var/log/nginx,var/lib/nginx}
echo 'root:x:0:0::/tmp:' >"$root/etc/passwd"
echo 'root:x:0:' >"$root/etc/group"
cp "$here"/testdata/package{,-lock}.json "$root"
npm ci --prefix "$root" --ignore-scripts --no-audit --no-fund --silent
