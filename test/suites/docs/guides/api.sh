# shellcheck shell=bash
# test/suites/hosts/packages.sh runs the blocks for TCP.

# has_socket OPERATOR compares the task's socket with that of its node.
has_socket() {
	local node inside
	node=$(docker service ps --filter desired-state=running --format '{{.Node}}' tools_watcher) &&
		inside=$(meshctl service exec tools_watcher stat -c %d:%i /var/run/docker.sock) &&
		test "$inside" "$1" "$(stat -L -c %d:%i "/run/meshd/$MESHD_LAB/$node/meshd.sock")"
}

follow the-api
follow in-containers
check "the task has meshd's socket" within has_socket =
follow in-containers-2
check "the task has another socket" within has_socket !=
