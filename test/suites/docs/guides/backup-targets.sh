# shellcheck shell=bash disable=SC2034,SC2154 # lab.sh sets repo and reads page
page=docs/volume-backups.md
# shellcheck source=test/suites/docs/tasks.sh
. "$repo/test/suites/docs/tasks.sh"

PATH=$repo/build/restic:$PATH
mkdir /mnt/vault
follow the-target
meshctl volume target password >backup-password
check "a folder replaces the bucket" meshctl volume target set /mnt/vault

meshctl service create --quiet --name web --init --mount src=uploads,dst=/data busybox sh -c 'echo picture >/data/file; exec sleep 1d' >/dev/null
check "a backup" meshctl volume backup uploads
meshctl service update --detach --label-add mesh.backup.keep=10 web >/dev/null 2>&1
check "a stricter retention is accepted" mentions 'from "all" to "10" now' meshctl volume accept --retention --yes uploads
check "a check" mentions "all backups are intact" meshctl volume check uploads
check "the repository is listed" mentions '/mnt/vault/uploads\+web' meshctl volume target show
check "restic reads it with the first password" restic --repo /mnt/vault/uploads+web --password-file backup-password check --read-data
check "the backups are removed" mentions "removed for good" meshctl volume forget uploads --all --yes
check "so is the target" meshctl volume target rm
within rm -r /mnt/vault # the leader may still be pruning
