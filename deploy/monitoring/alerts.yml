# Alerts of severity "critical" should wake somebody up. Those of severity "warning" can wait until the morning.
groups:
  - name: meshd
    rules:
      - alert: MeshdNoLeader
        expr: absent(meshd_raft_has_leader == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader
          description: >-
            Services run on, but nothing can be changed or replaced. More than half of the managers must be online: start those that are down. If
            they are lost for good, run "docker swarm init --force-new-cluster" on one that is left. If the managers are well, Prometheus cannot
            read their metrics: meshd needs the flag --metrics-addr cluster:9323.

      - alert: MeshdQuorumAtRisk
        expr: >-
          max(sum by (instance) (meshd_cluster_nodes{role="manager", state="ready"})) <= floor(max(meshd_raft_members) / 2) + 1
          and max(meshd_raft_members) > 2
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The loss of one more manager stops the cluster
          description: Only {{ $value }} managers are ready. "docker node ls" shows which are not. Start them, or promote a worker with "docker node promote".

      - alert: MeshdServiceDown
        expr: >-
          max by (service) (meshd_service_tasks_running) == 0
          and max by (service) (meshd_service_tasks_wanted) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No task of service {{ $labels.service }} runs
          description: '"docker service ps --no-trunc {{ $labels.service }}" shows why. If tasks are pending, "meshctl task explain" lists the reason for each node.'

      - alert: MeshdNetworkBehind
        expr: max by (instance, network) (meshd_network_lag_seconds) > 60
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Node {{ $labels.instance }} does not apply changes of network {{ $labels.network }}
          description: Connections from there may be routed to tasks that have exited. "meshctl net check" on the node names what is wrong.

      - alert: MeshdHTTPSCertificateExpired
        expr: min by (host) (meshd_http_certificate_expiry_timestamp_seconds) < time()
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The certificate for {{ $labels.host }} has expired
          description: If it comes from a secret, name a secret with a new one in the label mesh.http.certificate. Otherwise renewals fail, and "meshctl http ls" shows why.

      - alert: MeshdServiceDegraded
        expr: >-
          max by (service) (meshd_service_tasks_wanted) - max by (service) (meshd_service_tasks_running) > 0
          and max by (service) (meshd_service_tasks_running) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Service {{ $labels.service }} lacks {{ $value }} tasks
          description: '"docker service ps --no-trunc {{ $labels.service }}" shows why. If tasks are pending, "meshctl task explain" lists the reason for each node.'

      - alert: MeshdTasksFail
        expr: max by (service) (increase(meshd_service_task_failures_total[15m])) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Tasks of service {{ $labels.service }} fail again and again
          description: 'About {{ $value | printf "%.0f" }} failed within 15 minutes. See "docker service ps --no-trunc {{ $labels.service }}" and "docker service logs {{ $labels.service }}".'

      - alert: MeshdUpdateStopped
        expr: max by (service, state) (meshd_service_update{state=~"paused|rollback_paused"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The update of service {{ $labels.service }} has stopped because tasks failed
          description: '"docker service inspect --pretty {{ $labels.service }}" shows why. Update the service again, or return with "docker service rollback {{ $labels.service }}".'

      - alert: MeshdNodeDown
        expr: max by (node, role) (meshd_cluster_node_down{availability!="drain"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} is down
          description: Its tasks run on other nodes if there is room. Check its power and network, then "systemctl status meshd" there. "docker node rm --force" removes a node that is gone.

      - alert: MeshdMetricsMissing
        expr: up{job="meshd"} == 0 unless on (instance) label_replace(meshd_cluster_node_down, "instance", "$1", "node", "(.*)")
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot read the metrics of node {{ $labels.instance }}
          description: meshd needs the flag --metrics-addr cluster:9323 there, and firewalls must let the other nodes connect to port 9323/tcp.

      - alert: MeshdMapFull
        expr: max by (instance, part, map) (meshd_map_entries / meshd_map_capacity) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} can soon take no more entries in {{ $labels.part }}/{{ $labels.map }}
          description: '{{ $value | humanizePercentage }} of the map is in use. docs/limits.md lists what counts. Spread the services over more nodes or networks.'

      - alert: MeshdCertificateExpires
        expr: min by (instance) (meshd_certificate_expiry_timestamp_seconds) - time() < 3 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The certificate of node {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
          description: Nodes renew their certificates long before that, so this one cannot reach a manager, or the external CA does not respond. Its log says which ("journalctl -u meshd").

      - alert: MeshdHTTPSCertificateExpires
        expr: >-
          min by (host) (meshd_http_certificate_expiry_timestamp_seconds) - time() >= 0
          and min by (host) (meshd_http_certificate_warning_timestamp_seconds) <= time()
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The certificate for {{ $labels.host }} expires in {{ $value | humanizeDuration }}
          description: If it comes from a secret, name a secret with a new one in the label mesh.http.certificate. Otherwise renewals fail, and "meshctl http ls" shows why.

      - alert: MeshdBackupOverdue
        expr: time() - max by (schedule) (meshd_backup_last_success_timestamp_seconds) > 2 * max by (schedule) (meshd_backup_interval_seconds)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Regular backups fail
          description: '"meshctl swarm backups ls" shows the error of schedule {{ $labels.schedule }}.'

      - alert: MeshdVolumeBackupFails
        expr: max by (service) (meshd_volume_problems{kind=~"backup_failed|backup_overdue"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A backup of the volumes of service {{ $labels.service }} has failed or is overdue
          description: '"meshctl doctor" names the volume and the cause.'

      - alert: MeshdVolumeBackupDamaged
        expr: max by (service) (meshd_volume_problems{kind="backup_damaged"}) > 0
        labels: {severity: critical}
        annotations:
          summary: A check has found damaged backups of volumes
          description: '"meshctl doctor" names the volume. Save its data with "meshctl volume export", and examine the storage of the target.'

      - alert: MeshdVolumeShrunk
        expr: max by (service) (meshd_volume_problems{kind="backup_shrunk"}) > 0
        labels: {severity: critical}
        annotations:
          summary: A volume of service {{ $labels.service }} may have lost its data
          description: '"meshctl doctor" names the volume and its last good backup.'

      - alert: MeshdVolumeRetentionStricter
        expr: max by (service) (meshd_volume_problems{kind="retention_stricter"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Service {{ $labels.service }} will soon keep fewer backups
          description: '"meshctl doctor" says how to undo or confirm that.'

      - alert: MeshdVolumeBackupMaintenanceFails
        expr: max(meshd_volume_problems{kind=~"check_failed|check_overdue|prune_failed"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Backups of volumes are not checked, or old ones are not removed
          description: '"meshctl doctor" names the volume and the cause.'

      - alert: MeshdVolumeOperationStuck
        expr: max by (service) (meshd_volume_problems{kind=~"move_failed|operation_stuck"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A move or another operation on volumes does not finish
          description: '"meshctl volume operations" shows what it waits for, or why it fails.'

      - alert: MeshdAddressDown
        expr: max by (address) (meshd_address_held) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The floating address {{ $labels.address }} has no known holder, or several
          description: '"meshctl address ls" shows the cause.'

      - alert: MeshdAddressWithoutStandby
        expr: max by (address) (meshd_address_standby_nodes) == 0 and max by (address) (meshd_address_held) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: No node could take over the floating address {{ $labels.address }}
          description: '"meshctl address ls" shows the cause.'
