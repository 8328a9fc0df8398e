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

# PostgreSQL initialises an emptied volume again, which then has almost its former size.
good=$(backed_up | sed -n 1p)
shrunk() { meshctl volume backups | grep "shrunk after backup $good"; }
settled() { ! shrunk; }
meshctl service update --quiet --label-rm mesh.backup.before --label-add mesh.backup.keep=1 shop_db >/dev/null 2>&1
check "the retention applies" meshctl volume accept --retention --yes shop_pgdata
meshctl service exec shop_db sh -c 'rm -rf /var/lib/postgresql/data/*'
meshctl service update --quiet --force shop_db >/dev/null
check "the empty database is backed up" meshctl volume backup shop_pgdata
check "that is reported" shrunk
check "the good backup has stayed" meshctl volume restore --yes --id "$good" shop_pgdata
check "the restore ends the problem" settled

meshctl service rm shop_db >/dev/null
within meshctl volume forget shop_pgdata --all --yes >/dev/null # another guide starts a target in the same folder
meshctl volume target rm --force >/dev/null
within rm -r /mnt/volumes
