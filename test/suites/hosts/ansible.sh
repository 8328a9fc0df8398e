#!/usr/bin/env bash
# Runs examples/ansible twice with Debian's Ansible, on three Debian 13 machines. They have no uplink, so their base has the engine.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
PATH=$PATH:/usr/sbin:/sbin
. test/suites/hosts/checks.sh
lab=ansible$$ work=$(mktemp -d)
trap 'test/suites/hosts/machines.sh down "$lab"; rm -rf "$work"' EXIT
export LC_ALL=C.UTF-8 ANSIBLE_HOME=$work ANSIBLE_PIPELINING=1 ANSIBLE_TIMEOUT=120 ANSIBLE_PYTHON_INTERPRETER=/usr/bin/python3
export ANSIBLE_SSH_ARGS="-i $work/key -o StrictHostKeyChecking=accept-new -o UserKnownHostsFile=$work/hosts"

play() {
	ip netns exec "$lab" ansible-playbook -i examples/ansible/{inventory.ini,cluster.yaml} \
		-e "package=$(echo "$work"/*.deb) image=meshd/sample:latest" </dev/null 2>&1 | tee "$work/said"
}
tasks() { m 1 meshctl stack ps -q shop | sort; }

test/tools/setup.sh ansible
QUICK=1 DIST=$work cmd/packaging/build.sh "$(go env GOHOSTARCH)" >/dev/null
test/suites/hosts/machines.sh up "$lab" 3
ssh-keygen -q -t ed25519 -N "" -f "$work/key"
for i in 1 2 3; do
	m "$i" sh -ec "useradd -m admin; echo 'admin ALL=(ALL) NOPASSWD:ALL' >/etc/sudoers.d/admin; : >/etc/apt/sources.list
		install -D -m 644 /dev/stdin ~admin/.ssh/authorized_keys; rm /etc/docker/daemon.json; systemctl restart docker ssh" <"$work/key.pub"
done
m 1 docker load -q <build/sample.tar >/dev/null

check "the first run" play
[ "$failed" -eq 0 ] || exit 1
for i in 1 2 3; do
	check "server$i is a manager" m "$i" meshctl node ls
	check "it serves the stack" within answers "$i"
done
before=$(tasks)
check "the second run" play
check "it changes nothing" diff /dev/null <(grep -B1 '^changed\|changed=[1-9]' "$work/said")
check "the tasks stay" diff <(echo "$before") <(tasks)
exit "$failed"
