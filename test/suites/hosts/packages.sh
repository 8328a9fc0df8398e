#!/usr/bin/env bash
# Installs, upgrades, removes and purges the package on a Debian machine with systemd and a Docker Engine while a service responds to
# requests. First it builds the package twice and compares the results. This takes some minutes, most of them for the builds.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
PATH=$PATH:/usr/sbin:/sbin
. test/suites/hosts/checks.sh
lab=packages$$
work=$(mktemp -d)

m() { test/suites/hosts/machines.sh sh "$lab" 1 "$@"; }

tear_down() {
	drop_load
	test/suites/hosts/machines.sh down "$lab"
	rm -rf "$work"
}

container() { m docker ps -q --no-trunc --filter label=com.docker.swarm.service.name=web; }
socket() { m stat -c %i /run/meshd/meshd.sock; }
answers() { ip netns exec "$lab" bin/sample get http://10.0.0.1:8080/; }
same() { [ "$1" = "$2" ] || { echo "\"$1\" is \"$2\" now"; return 1; }; }
enabled() { [ "$(m systemctl is-enabled meshd.socket meshd meshd-shutdown | sort -u)" = enabled ]; }
gone() { ! m test -e "$1"; }
# In an image build, dpkg finds no running systemd.
install_without_systemd() { m unshare --mount sh -c 'mount -t tmpfs tmpfs /run/systemd && dpkg -i /root/old.deb' && ! m systemctl -q is-active meshd; }
start_at_once() { m sh -c 'systemctl daemon-reload && systemctl start meshd meshd-shutdown && meshctl swarm init --advertise-addr 10.0.0.1'; }
flags() { m sed -i "s/^MESHD_FLAGS=.*/MESHD_FLAGS=\"$1\"/" /etc/default/meshd; }
wrong_flag() { flags "--gossip-port 0" && ! m systemctl restart meshd && m journalctl -u meshd | grep 'meshd: --gossip-port 0 is not in 1-65535'; }
runs_unit() { same "$1" "$(m realpath "$(m systemctl show --value -p FragmentPath meshd)")" && m meshctl node ls | grep 'Ready.*Leader'; }
no_proxy() { ! m pgrep -x meshd-http; }
right_flag() { flags "--log-level DEBUG" && within m meshctl node ls; }

[ "$(id -u)" -eq 0 ] || { echo "packages.sh: machines need root" >&2; exit 1; }
trap tear_down EXIT
arch=$(go env GOHOSTARCH)
commands docs/install.md#packages | DIST=$work/first ARCH=$arch bash -e
DIST=$work/second cmd/packaging/build.sh "$arch" >/dev/null
check "the same source gives the same bytes" diff -r "$work/first" "$work/second"

test/suites/hosts/machines.sh up "$lab" 1
root=build/hosts/$lab/1/root/root
cp "$work"/first/*.deb "$root/old.deb"
version=$(dpkg-deb -f "$root/old.deb" Version)
newer_package "$root/old.deb" "$root/meshd.deb"

check "install where no systemd runs" install_without_systemd
check "its units are enabled" enabled
check "start, and begin a cluster at once" start_at_once
for command in "meshd --version" "meshctl --version" "meshctl version"; do
	# shellcheck disable=SC2086 # words
	check "$command names the package's version" grep -F "$version" <(m $command)
done
m docker load -q <build/sample.tar >/dev/null
m sh -c 'echo word | meshctl secret create key -' >/dev/null
# The unit's restrictions must allow a secret's mode to have the setuid bit.
check "a service with a secret" m timeout 60 meshctl service create -q --no-resolve-image --name web --secret source=key,mode=04444 -p 8080:8080 meshd/sample:latest
check "a service responds" within answers

follow 1 docs/api.md#over-tcp
follow 1 docs/api.md#over-tcp-2
within m meshctl node ls
follow 1 docs/api.md#over-tcp-3

check "a wrong flag is named in the journal" wrong_flag
check "meshd starts when the flag is right" right_flag

before=$(container) file=$(socket)
start_load
follow 1 docs/upgrades.md#upgrade-by-hand
check "the API responds at once" m meshctl node ls
end_load
check "no request was lost in the upgrade" no_request_lost
check "the task's container is the same" same "$before" "$(container)"
check "the API's socket is the same" same "$file" "$(socket)"
check "the new version is installed" same "$version.1" "$(m dpkg-query -W meshd | cut -f 2)"
check "the configuration is kept" m grep -q 'log-level DEBUG' /etc/default/meshd

# The files of a clone after make build.
install -D -t "$root/bin" "$root"/../usr/bin/{meshd,meshd-http,meshd-restic,meshctl}
install -D -t "$root/cmd/meshd" cmd/meshd/*.{service,socket}
start_load
check "remove" m apt-get remove -qy meshd
check "install again" m dpkg -i /root/meshd.deb
check "the node is back" within m sh -c 'meshctl node ls | grep -q "Ready.*Leader"'
check "remove again" m apt-get remove -qy meshd
follow 1 docs/install.md#without-a-package
check "the node runs without the package" within runs_unit /etc/systemd/system/meshd.service
check "a purge of the removed package leaves that node alone" m sh -c '/var/lib/dpkg/info/meshd.postrm purge && meshctl node ls'
follow 1 docs/install.md#completion
check "bash can complete meshctl" m bash -c '. ~/.local/share/bash-completion/completions/meshctl && complete -p meshctl'
follow 1 docs/install.md#switch-to-the-package
check "the node runs with the package's unit" within runs_unit /usr/lib/systemd/system/meshd.service
end_load
check "no request was lost without meshd" no_request_lost
check "the task's container is the same" same "$before" "$(container)"

check "add a user of the dashboard" m sh -c 'echo correct horse battery >/root/password && meshctl dashboard user add --password-file /root/password alice && ls /etc/meshd/dashboard/*'
check "give the service a private host name" m meshctl service update -d --label-add mesh.http.host=web.internal --label-add mesh.http.port=8080 web
check "the proxy runs" within m pgrep -x meshd-http
check "purge" m apt-get purge -qy meshd
check "the node's keys are kept" m test -e /var/lib/meshd/certificates
check "its containers, too" same "$before" "$(container)"
check "its configuration is gone" gone /etc/default/meshd
check "pinned objects and secrets are gone" gone /run/meshd
check "the dashboard's users are gone" gone /etc/meshd/dashboard
check "the administrator's files are kept" m test -e /etc/meshd/key.pem
check "the proxy has exited" within no_proxy
m dpkg -i /root/meshd.deb >/dev/null 2>&1
check "purge with state" m env MESHD_PURGE=yes apt-get purge -qy meshd
check "the node's keys are gone" gone /var/lib/meshd
exit "$failed"
