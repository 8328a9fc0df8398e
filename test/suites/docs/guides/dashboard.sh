# shellcheck shell=bash disable=SC2034
# test/suites/dashboard looks at the pages in a browser. This script checks the commands, and what the pages get from the API.
page=docs/observing.md
api() { curl -fsSN --max-time 2 --unix-socket /run/meshd/meshd.sock "http://localhost/$1"; }
shows() { grep -qF -- "$2" <<<"$(api "$1")"; }
logs_name_the_file() { grep -F /etc/worker.conf <<<"$(docker service logs shop_worker 2>&1)"; }

serves the-dashboard
docker service create --detach --name shop_web --mount source=shop_uploads,target=/uploads \
	--label mesh.http.host=shop.example.com --label mesh.dns.ttl=soon registry.example.com/shop/web:1.0 &>/dev/null
docker service create --detach --name shop_worker busybox cat /etc/worker.conf >/dev/null
check "the crash is a problem" within shows mesh/dashboard/live 'exits with code 1'
check "the logs name the file" within logs_name_the_file
check "the invalid label is named" within shows mesh/dashboard/live 'write it like mesh.dns.ttl'
check "the route is listed" within shows mesh/http shop.example.com
check "the volume is listed" within shows mesh/volumes shop_uploads

# Root's users are in /etc/meshd. Those of this test must not get into a real dashboard on this machine.
mkdir bin
printf '#!/bin/bash\nexec %q "$@" --dir %q\n' "$(command -v meshctl)" "$PWD/users" >bin/meshctl
chmod +x bin/meshctl
PATH=$PWD/bin:$PATH typing 'the password of ann\nthe password of ann\nthe password of bob\nthe password of bob' for-a-team
PATH=$PWD/bin:$PATH serves for-a-team-2
PATH=$PWD/bin:$PATH serves for-a-team-3
