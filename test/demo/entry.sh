#!/usr/bin/env bash
# The entry point of the lab's image. It makes the container fit for Docker Engines, and then runs its arguments.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/machine.sh"
need_privileges

# With cgroup v2, only a cgroup without processes can hand controllers down. "docker exec" follows the first process.
if [ -e /sys/fs/cgroup/cgroup.controllers ] && [ "$(sed -n 's/^0:://p' /proc/self/cgroup)" = / ]; then
	mkdir -p /sys/fs/cgroup/init
	for _ in {1..50}; do
		xargs -r -n 1 </sys/fs/cgroup/cgroup.procs >/sys/fs/cgroup/init/cgroup.procs 2>/dev/null || true # some have ended meanwhile
		sed 's/[^ ]*/+&/g; s/^+$//' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control 2>/dev/null && break
	done
fi
mount --make-rshared /
# What a stopped container has left here would look like a lab that runs.
mount -t tmpfs -o mode=755 tmpfs /run

# Docker publishes ports of the container's own address, but meshctl listens only on the loopback address.
address=$(ip -4 -o address show scope global | awk '{sub("/.*", "", $4); print $4; exit}')
for port in ${address:+$app_port $dashboard_port $spare_port}; do
	socat "TCP-LISTEN:$port,bind=$address,reuseaddr,fork" "TCP:127.0.0.1:$port" 2>/dev/null &
done
exec "$@"
