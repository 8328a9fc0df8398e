# shellcheck shell=bash disable=SC2154 # lab.sh sets repo
PATH=$repo/build/restic:$PATH
backed_up() { meshctl volume backups --format '{{.ID}}' shop_pgdata | grep .; }

mkdir /mnt/volumes
follow turn-backups-on
follow turn-backups-on-2
check "the label is enough" within backed_up
follow turn-backups-on-3
follow back-up-now
follow restore
typing y restore-2
check "the table is back" meshctl service exec shop_db psql -U postgres -c 'TABLE products'
follow consistency
follow restore-without-meshd
check "the backup has the dump" grep teapot restored/data/dump.sql
meshctl service rm shop_db >/dev/null
within meshctl volume forget shop_pgdata --all --yes >/dev/null # another guide starts a target in the same folder
meshctl volume target rm --force >/dev/null
within rm -r /mnt/volumes
