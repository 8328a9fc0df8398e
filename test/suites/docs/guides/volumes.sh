# shellcheck shell=bash disable=SC2154 # lab.sh sets repo
# shellcheck source=test/suites/docs/tasks.sh
. "$repo/test/suites/docs/tasks.sh"

# The page has its data on node1.
docker volume create site_files >/dev/null
check "the managers know the volume" within prints site_files meshctl volume ls --all-nodes --quiet
follow services-that-share-a-volume
check "the readers run beside the writer" runs site_web 2 Node node1
follow pruning
check "the engine prunes the volume" within docker --host "unix:///run/meshd/$MESHD_LAB/node1/docker.sock" volume rm site_files
await when-a-volume-is-missing
for node in node2 node3; do meshctl node update --availability pause "$node" >/dev/null; done
follow when-a-volume-is-missing-2
check "the task starts after the release" within runs site_app 1 Node node1
for node in node2 node3; do meshctl node update --availability active "$node" >/dev/null; done
follow start-afresh
