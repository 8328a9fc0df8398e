#!/usr/bin/env bash
# Runs docs/tutorial.md and docs/laptop.md as they stand, and then upgrades the cluster. Three Debian 13 machines have a user with sudo, like those of a
# cloud. A fourth is the laptop, where an ordinary user types everything. The machines have no uplink, so their engines are installed beforehand.
#   tutorial.sh [DIST]    a directory with the package and the archive of meshctl; by default they are built
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
[ "$(id -u)" -eq 0 ] || { echo "tutorial.sh: machines need root" >&2; exit 1; }
PATH=$PATH:/usr/sbin:/sbin
lab=tutorial$$
work=$(mktemp -d)
. test/suites/hosts/checks.sh
. test/suites/hosts/units.sh
. test/suites/docs/page.sh
. test/suites/docs/internet.sh
home=build/hosts/$lab/4/root/home/me

tear_down() {
	drop_load
	stop_internet
	test/suites/hosts/machines.sh down "$lab"
	rm -rf "$work"
}

as_reader() { m 4 runuser -u me -- env -C /home/me "$@"; }

# prepare NUMBER HOSTNAME USER
prepare() {
	m "$1" sh -ec "
		echo $2 >/etc/hostname; hostname $2; echo '127.0.0.1 localhost $2' >/etc/hosts
		echo nameserver 10.0.0.254 >/etc/resolv.conf; cat >/etc/ssl/certs/ca-certificates.crt; : >/etc/apt/sources.list
		useradd -m -s /bin/bash $3; echo '$3 ALL=(ALL) NOPASSWD:ALL' >/etc/sudoers.d/$3
		echo StrictHostKeyChecking accept-new >/etc/ssh/ssh_config.d/test.conf; rm /etc/docker/daemon.json" <"$net/roots.pem"
}

# authorize NUMBER USER lets the laptop's user log in.
authorize() { m "$1" runuser -u "$2" -- sh -c 'cd && mkdir -p .ssh && cat >.ssh/authorized_keys' <"$home/.ssh/id_ed25519.pub"; }

# api calls Miniflux as its administrator, which needs the database.
api() { as_reader curl -sS --fail -u "admin:$(cat "$home/admin-password.txt")" "https://feeds.example.com/v1/$1" "${@:2}"; }
has_data() { api categories "$@" | grep kept; }

start_requests() {
	rm -f "$home/enough"
	as_reader sh -c 'until [ -e enough ]; do curl -sS -m 20 https://feeds.example.com/healthcheck; echo; sleep 0.2; done' >"$work/responses" 2>&1 &
	probes=($!)
}

check_requests() {
	touch "$home/enough"
	wait "${probes[@]}"
	probes=()
	check "none of $(wc -l <"$work/responses") requests was lost" diff <(echo OK) <(sort -u "$work/responses")
}

# says STATUS TEXT COMMAND...
says() {
	local status=0
	"${@:3}" >"$work/said" 2>&1 || status=$?
	cat "$work/said"
	[ "$status" = "$1" ] && grep -q "$2" "$work/said"
}

trap tear_down EXIT
arch=$(go env GOHOSTARCH) dist=${1:-$work/dist}
ls bin/meshd-restic build/{manual/{registry,internet},registry,s3,acme,ntfy,guestbook} >/dev/null 2>&1 || make -s tools
[ $# -gt 0 ] || DIST=$dist cmd/packaging/build.sh "$arch" "linux/$arch" >/dev/null
DEBIAN=13 test/suites/hosts/machines.sh up "$lab" 4
start_internet "$lab" 10.0.0.254 10.0.0.{1,2,3}
prepare 4 laptop me
m 4 systemctl stop docker.socket docker containerd
as_reader ssh-keygen -q -t ed25519 -N "" -f /home/me/.ssh/id_ed25519
for i in 1 2 3; do
	prepare "$i" "server$i" admin
	authorize "$i" admin
	m "$i" sh -c 'systemctl restart docker && systemctl enable --quiet --now ssh'
done
cp -r "$dist" "$home/dist"
ln "$home"/dist/meshd_*_"$arch".deb "$home/meshd.deb"

page=docs/laptop.md
follow install-meshctl

page=docs/tutorial.md
follow install-docker
follow set-up-the-first-server
check "the units are valid" units_are_valid 1
[ "$failed" -eq 0 ] || exit 1
follow set-up-the-first-server-2
follow create-the-cluster
check "the unit allows a backup and a restore of a volume" restores_volume 1
check "the unit allows what hooks need" runs_hook 1
follow create-the-cluster-2
await create-the-cluster-3
check "docker on server3 shows the cluster" m 3 docker node ls
[ "$failed" -eq 0 ] || exit 1
follow store-the-passwords
follow deploy-the-application
[ "$failed" -eq 0 ] || exit 1
await open-it
await open-it-2
check "log in and store something" api categories -d '{"title": "kept"}'
for i in 2 3; do check "server$i serves it too" within has_data --connect-to "::server$i:"; done
start_requests
follow scale-it
follow scale-it-2
check "all tasks are measured" within says 0 '^feeds_web 3 [1-9]' as_reader meshctl service stats --format '{{.Name}} {{.Tasks}} {{.MemUsage}}'
follow update-it-without-downtime
fails update-it-without-downtime-2
follow update-it-without-downtime-3
check_requests
await reboot-a-server
check docs/tutorial.md#reboot-a-server-2 run_block '@(0|255)' reboot-a-server-2 # the reboot may close the connection first
test/suites/hosts/machines.sh restart "$lab" 3
check "the units start at boot" units_run 3
check "the node has stopped its tasks before the reboot" m 3 journalctl -u meshd --grep 'all tasks have stopped'
check "Docker's socket leads to the cluster" within m 3 timeout 20 docker node ls
check "the sockets are closed to other users" sockets_are_private 3
await reboot-a-server-3
check "the data is still there" within has_data
follow get-a-message-when-something-breaks
follow get-a-message-when-something-breaks-2
topic=$(cat "$home/topic.txt")
check "the test message arrives" within has_message "$topic" '^Test: '
follow get-a-message-when-something-breaks-3
check "the crash is listed" within says 0 broken as_reader meshctl problem ls
check "its message arrives" within has_message "$topic" broken
follow get-a-message-when-something-breaks-4
check "meshd comes back after a crash" survives_crash 3

# The new package and the administrator have both changed the settings, and another package manager is at work.
newer_package "$home/meshd.deb" "$home/new.deb"
m 2 sh -c 'echo "# mine" >>/etc/default/meshd'
upgrade=(meshctl node upgrade --package new.deb)
m 3 systemctl stop ssh
check "an upgrade says why it cannot reach a node" says 255 "Connection refused" as_reader "${upgrade[@]}"
m 3 systemctl start ssh
m 2 systemd-run --quiet python3 -c 'import fcntl, time; f = open("/var/lib/dpkg/lock-frontend", "w"); fcntl.lockf(f, fcntl.LOCK_EX); time.sleep(15)'
start_requests
check "it waits for the lock of dpkg" says 0 "waiting for another package manager" as_reader "${upgrade[@]}" server2
check "it keeps the settings" m 2 grep mine /etc/default/meshd
check "upgrade all nodes from the laptop" as_reader "${upgrade[@]}"
for i in 1 2 3; do check "server$i has the new version" m "$i" sh -c 'dpkg-query -W meshd | grep "[.]1$"'; done
check "upgrade with sudo on a manager, and the user's forwarded key" \
	as_reader ssh-agent sh -c "ssh-add && scp new.deb admin@server1: && ssh -A admin@server1 sudo ${upgrade[*]} server3"
check_requests
follow where-to-go-next

# From source to running, first without an engine on the laptop.
cp -r examples/guestbook "$home"
m 1 docker load -q <build/guestbook/bases.tar >/dev/null
as_reader meshctl secret create guestbook-password admin-password.txt >/dev/null
deploy=(as_reader env DOMAIN=guestbook.example.com meshctl stack deploy --build --quiet -c guestbook/compose.yaml guestbook)
check "build and deploy over ssh" "${deploy[@]}"
sed -i 's/Welcome to/Greetings from/' "$home/guestbook/app.py"
sed -i 's/Guestbook/Inn/' "$home/guestbook/settings.ini"
check "deploy a changed source and config" "${deploy[@]}"
for i in 1 2 3; do check "server$i serves both" within says 0 "Greetings from the Inn" as_reader curl -sS --connect-to "::server$i:" https://guestbook.example.com; done
check "the history names the user" says 0 '^2 .* admin@server1' as_reader meshctl stack history guestbook
m 4 sh -c 'usermod -aG docker me && systemctl start docker && docker load -q && docker tag meshd/sample pushed' <build/sample.tar >/dev/null
check "push an image over ssh" as_reader meshctl image push pushed
check "all nodes run it" says 0 "3 of 3" as_reader meshctl service create --name pushed --mode global pushed

page=docs/laptop.md
test/suites/hosts/machines.sh reboot "$lab" 1
check "docker still has access after a reboot" within as_reader docker node ls
check "meshctl needs only sudo" as_reader meshctl --host ssh://admin@server2 node ls
authorize 1 root
as_reader meshctl context rm -f prod >/dev/null
follow create-a-context
follow create-a-context-2
check "the context is the current one" says 0 '^prod [*]' as_reader meshctl context ls
follow switch-between-clusters
check "remove the context" as_reader meshctl context rm prod
follow connect-without-a-context
follow connect-without-a-context-2
exit "$failed"
