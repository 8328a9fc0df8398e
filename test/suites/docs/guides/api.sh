# shellcheck shell=bash
# test/suites/hosts/packages.sh runs the blocks for TCP.

socket_of_task() { meshctl service exec tools_watcher stat -c %d:%i /var/run/docker.sock; }

# has_other_socket SOCKET... checks that the task has none of these.
has_other_socket() {
	local inside
	inside=$(socket_of_task) && [[ " $* " != *" $inside "* ]]
}

follow the-api
follow in-containers
full=$(stat -L -c %d:%i "/run/meshd/$MESHD_LAB"/*/meshd.sock "/run/meshd/$MESHD_LAB"/*/docker.sock | xargs)
check "the task has no socket with full access" within has_other_socket "$full"
read_only=$(socket_of_task)
follow in-containers-2
check "the viewer has another socket" within has_other_socket "$full" "$read_only"
