scope: db
etcd3:
  hosts: etcd-1:2379,etcd-2:2379,etcd-3:2379
restapi:
  listen: 0.0.0.0:8008

# This section applies only at the first start. Change "dcs" later with "patronictl edit-config".
bootstrap:
  initdb: [data-checksums, {encoding: UTF8}, {locale: C.UTF-8}]
  dcs:
    ttl: 20 # the primary's lease in seconds, at least loop_wait + 2 * retry_timeout
    loop_wait: 2
    retry_timeout: 9
    synchronous_mode: true # a commit waits for a replica, and only that replica can be promoted
    synchronous_mode_strict: true # it also waits while there is no replica
    postgresql:
      parameters: {wal_keep_size: 1GB}

postgresql:
  listen: 0.0.0.0:5432
  data_dir: /var/lib/postgresql/patroni
  pgpass: /tmp/pgpass
  use_unix_socket: true
  use_pg_rewind: true # a former primary discards what it never replicated, and becomes a replica
  remove_data_directory_on_rewind_failure: true
  basebackup: {checkpoint: fast}
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator}
  pg_hba:
    - local all all trust
    - local replication all trust
    - host all all all scram-sha-256
    - host replication replicator all scram-sha-256
  parameters:
    unix_socket_directories: /var/run/postgresql
    wal_sender_timeout: 10s # commits wait this long for a lost replica, before the other one takes its place
    wal_receiver_timeout: 10s
    wal_retrieve_retry_interval: 500ms # a new primary cannot commit until a replica has connected
