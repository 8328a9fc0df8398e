# shellcheck shell=bash
# shellcheck disable=SC2154 # page.sh sets repo
PATH=$repo/build/restic:$PATH
mkdir /mnt/vault
follow set-a-target
follow set-a-target-2
follow set-a-target-3

meshctl service create --quiet --name web --init --mount src=uploads,dst=/data busybox sh -c 'echo picture >/data/file; exec sleep 1d' >/dev/null
check "a backup" meshctl volume backup uploads
follow a-stricter-retention
follow checks
follow checks-2
follow repair
follow remove-backups
follow remove-backups-2
within rm -r /mnt/vault # the leader may still be pruning
