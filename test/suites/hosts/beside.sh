#!/usr/bin/env bash
# Sets three Debian machines up beside the Docker swarm that they are in, moves its services, and sets them up once more after they have left it. Then it undoes the setup.
#   beside.sh [PACKAGE]    builds the package unless there is one
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
PATH=$PATH:/usr/sbin:/sbin
. test/suites/hosts/checks.sh
lab=beside$$
work=$(mktemp -d)

tear_down() {
	test/suites/hosts/machines.sh down "$lab"
	rm -rf "$work"
}

settings() { m 1 sh -c 'ufw status; cat /etc/docker/daemon.json /etc/default/meshd'; }
refused() { # a plain setup, which names the flag
	local said
	! said=$(m 1 meshctl setup --yes 2>&1) && grep -q 'meshctl setup --beside-swarm' <<<"$said"
}
docker_swarm() { m 1 docker node ls | grep -c Ready | grep -qx 3; }
content() { # the doctor has nothing to say about the engine and its swarm
	local said
	said=$(m 1 meshctl doctor --all || true)
	grep -q "ok *engine's swarm" <<<"$said" && ! grep -E "problem +(engine|live-restore|port|gossip|control|overlay)" <<<"$said" || { echo "$said"; return 1; }
}
services() { m 1 "$1" service ls --format '{{.Name}}' | sort | xargs; }
services_are() { diff <(services meshctl; services docker) <(printf '%s\n' "$@"); } # in the cluster, and in the Docker swarm
live_restore() { m "$1" docker info --format '{{.LiveRestoreEnabled}}' | grep -qx true; }

[ "$(id -u)" -eq 0 ] || { echo "beside.sh: machines need root" >&2; exit 1; }
trap tear_down EXIT
if [ $# -eq 0 ]; then
	DIST=$work cmd/packaging/build.sh "$(go env GOHOSTARCH)" >/dev/null
	set -- "$work"/*.deb
fi
test/suites/hosts/machines.sh up "$lab" 3
for i in 1 2 3; do
	cp "$1" "build/hosts/$lab/$i/root/root/meshd.deb"
	m "$i" docker load -q <build/sample.tar >/dev/null
	m "$i" sh -c 'for p in 2377/tcp 7946 4789/udp 8080/tcp; do ufw allow $p; done; ufw --force enable; dpkg -i /root/meshd.deb; echo "{}" >/etc/docker/daemon.json; systemctl restart docker' >/dev/null
done
m 1 docker swarm init --advertise-addr 10.0.0.1 >/dev/null
token=$(m 1 docker swarm join-token -q worker)
for i in 2 3; do m "$i" docker swarm join --advertise-addr "10.0.0.$i" --token "$token" 10.0.0.1:2377 >/dev/null; done
for name in shop_web shop_api other; do m 1 docker service create -d -q --no-resolve-image --name "$name" --label com.docker.stack.namespace="${name%_*}" meshd/sample:latest >/dev/null; done
let_log_in 2
before=$(settings)

check "a plain setup is refused, and names the flag" refused
check "it has changed nothing" diff <(echo "$before") <(settings)
follow 1 docs/moving.md#create-the-cluster-beside-the-swarm
line=$(m 1 grep -o 'meshctl setup --join .*' /root/said | tr -d '\r')
follow 1 docs/moving.md#create-the-cluster-beside-the-swarm-2
follow 1 docs/moving.md#read-the-plan
check "it names the services" m 1 grep 'shop_web .*no pause' /root/said
check "it has moved nothing" services_are "" "other shop_api shop_web"
follow 1 docs/moving.md#move-one-stack
check "only that stack has moved" services_are "shop_api shop_web" "other shop_api shop_web"
follow 1 docs/moving.md#go-back
check "it is back" services_are "" "other shop_api shop_web"
follow 1 docs/moving.md#move-the-rest
follow 1 docs/moving.md#move-the-rest-2
check "all services have moved" services_are "other shop_api shop_web" ""
check "allow machine 3" m 1 meshctl node allow 10.0.0.3
# shellcheck disable=SC2086 # words
check "run the line that init printed on machine 3" m 3 $line --yes
check "create a service" m 1 meshctl service create -d -q --no-resolve-image --name web --mode global -p 8080:8080 meshd/sample:latest
for i in 1 2 3; do check "it responds at machine $i" within answers "$i"; done
check "the Docker swarm goes on" within docker_swarm
check "the doctor is content" within content
check "a second setup changes nothing" unchanged

for i in 3 2 1; do
	follow "$i" docs/moving.md#at-the-end
	check "the engine has it" live_restore "$i"
	check "the service responds there" within answers "$i"
done
check "another setup changes nothing" unchanged

check "leave the cluster" within m 1 meshctl swarm leave --force
check "undo the setup" m 1 meshctl setup --undo
check "everything is as before" diff <(echo "$before") <(settings)
exit "$failed"
