# Tests of deploy/monitoring/alerts.yml for "promtool test rules". In most of them all is well for the first nine minutes.
rule_files: [../../deploy/monitoring/alerts.yml]
evaluation_interval: 1m

tests:
  - name: a healthy cluster causes no alerts
    interval: 1m
    input_series:
      - {series: 'meshd_raft_has_leader{instance="node1"}', values: 1x60}
      - {series: 'meshd_raft_has_leader{instance="node2"}', values: 0x60}
      - {series: 'meshd_raft_members{instance="node1"}', values: 3x60}
      - {series: 'meshd_cluster_nodes{instance="node1", role="manager", state="ready", availability="active"}', values: 2x60}
      - {series: 'meshd_cluster_nodes{instance="node1", role="manager", state="ready", availability="drain"}', values: 1x60}
      - {series: 'meshd_service_tasks_wanted{service="web"}', values: 3x60}
      - {series: 'meshd_service_tasks_running{service="web"}', values: 3x60}
      - {series: 'meshd_service_tasks_wanted{service="finished-job"}', values: 0x60}
      - {series: 'meshd_service_tasks_running{service="finished-job"}', values: 0x60}
      - {series: 'meshd_service_task_failures_total{service="web"}', values: 0+1x5 5x55}
      - {series: 'meshd_service_update{service="web", state="completed"}', values: 1x60}
      - {series: 'meshd_network_lag_seconds{instance="node1", network="front"}', values: 0 30 0x58}
      - {series: 'up{job="meshd", instance="node1"}', values: 1x60}
      - {series: 'meshd_map_entries{instance="node1", part="balancer", map="flows"}', values: 50x60}
      - {series: 'meshd_map_capacity{instance="node1", part="balancer", map="flows"}', values: 100x60}
      - {series: 'meshd_certificate_expiry_timestamp_seconds{instance="node1"}', values: 2592000x60}
      - {series: 'meshd_backup_last_success_timestamp_seconds{schedule="s"}', values: 0+60x60}
      - {series: 'meshd_backup_interval_seconds{schedule="s"}', values: 600x60}
    promql_expr_test:
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 1h, exp_samples: [{value: 0}]}

  - name: the leader is lost, and a moment later the metrics of all managers
    interval: 1m
    input_series:
      - {series: 'meshd_raft_has_leader{instance="node1"}', values: 1x9 0x9 _x60}
    alert_rule_test:
      - {eval_time: 9m, alertname: MeshdNoLeader}
      - &no_leader
        eval_time: 12m
        alertname: MeshdNoLeader
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: The cluster has no leader
              description: >-
                Services run on, but nothing can be changed or replaced. More than half of the managers must be online: start those that are down. If
                they are lost for good, run "docker swarm init --force-new-cluster" on one that is left. If the managers are well, Prometheus cannot
                read their metrics: meshd needs the flag --metrics-addr cluster:9323.
      - {<<: *no_leader, eval_time: 40m}

  - name: one of three managers is down
    interval: 1m
    input_series:
      - {series: 'meshd_raft_has_leader{instance="node1"}', values: 1x60}
      - {series: 'meshd_raft_members{instance="node1"}', values: 3x60}
      - {series: 'meshd_cluster_nodes{instance="node1", role="manager", state="ready", availability="active"}', values: 3x9 2x50}
      - {series: 'meshd_cluster_node_down{instance="node1", node="node3", role="manager", availability="active"}', values: _x9 1x50}
      - {series: 'up{job="meshd", instance="node3"}', values: 1x9 0x50}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: # and not MeshdMetricsMissing
          - {labels: '{alertname="MeshdQuorumAtRisk"}', value: 1}
          - {labels: '{alertname="MeshdNodeDown", node="node3"}', value: 1}

  - name: services without tasks, with too few, and with tasks that fail
    interval: 1m
    input_series:
      - {series: 'meshd_service_tasks_wanted{service="web"}', values: 3x60}
      - {series: 'meshd_service_tasks_running{service="web"}', values: 3x9 0x50}
      - {series: 'meshd_service_tasks_wanted{service="db"}', values: 3x60}
      - {series: 'meshd_service_tasks_running{service="db"}', values: 3x9 1x50}
      - {series: 'meshd_service_task_failures_total{service="worker"}', values: 0x9 0+1x50}
      - {series: 'meshd_service_update{service="web", state="paused"}', values: _x9 1x50}
    alert_rule_test:
      - {eval_time: 9m, alertname: MeshdServiceDown}
      - eval_time: 16m
        alertname: MeshdServiceDown
        exp_alerts:
          - exp_labels: {severity: critical, service: web}
            exp_annotations:
              summary: No task of service web runs
              description: '"docker service ps --no-trunc web" shows why. If tasks are pending, "meshctl task explain" lists the reason for each node.'
      - {eval_time: 16m, alertname: MeshdServiceDegraded}
      - eval_time: 30m
        alertname: MeshdServiceDegraded
        exp_alerts:
          - exp_labels: {severity: warning, service: db}
            exp_annotations:
              summary: Service db lacks 2 tasks
              description: '"docker service ps --no-trunc db" shows why. If tasks are pending, "meshctl task explain" lists the reason for each node.'
      - eval_time: 40m
        alertname: MeshdTasksFail
        exp_alerts:
          - exp_labels: {severity: warning, service: worker}
            exp_annotations:
              summary: Tasks of service worker fail again and again
              description: 'About 15 failed within 15 minutes. See "docker service ps --no-trunc worker" and "docker service logs worker".'
      - eval_time: 20m
        alertname: MeshdUpdateStopped
        exp_alerts:
          - exp_labels: {severity: warning, service: web, state: paused}
            exp_annotations:
              summary: The update of service web has stopped because tasks failed
              description: '"docker service inspect --pretty web" shows why. Update the service again, or return with "docker service rollback web".'

  - name: one node is in trouble
    interval: 1m
    input_series:
      - {series: 'meshd_raft_has_leader{instance="node1"}', values: 1x90}
      - {series: 'meshd_network_lag_seconds{instance="node1", network="front"}', values: 0x9 60+60x50}
      - {series: 'up{job="meshd", instance="node1"}', values: 1x9 0x50}
      - {series: 'meshd_map_entries{instance="node1", part="balancer", map="flows"}', values: 50x9 91x50}
      - {series: 'meshd_map_capacity{instance="node1", part="balancer", map="flows"}', values: 100x60}
      - {series: 'meshd_certificate_expiry_timestamp_seconds{instance="node1"}', values: 180000x90}
      - {series: 'meshd_backup_last_success_timestamp_seconds{schedule="s"}', values: 0x60}
      - {series: 'meshd_backup_interval_seconds{schedule="s"}', values: 600x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: count by (alertname, instance, network, part, map) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="MeshdNetworkBehind", instance="node1", network="front"}', value: 1}
      - expr: count by (alertname, instance, part, map, schedule) (ALERTS{alertstate="firing", severity="warning"})
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="MeshdMetricsMissing", instance="node1"}', value: 1}
          - {labels: '{alertname="MeshdMapFull", instance="node1", part="balancer", map="flows"}', value: 1}
          - {labels: '{alertname="MeshdBackupOverdue", schedule="s"}', value: 1}
    alert_rule_test:
      - eval_time: 61m
        alertname: MeshdCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, instance: node1}
            exp_annotations:
              summary: The certificate of node node1 expires in 2d 0h 59m 0s
              description: Nodes renew their certificates long before that, so this one cannot reach a manager, or the external CA does not respond. Its log says which ("journalctl -u meshd").

  - name: certificates are renewed late, and one node misses a renewal
    interval: 1m
    input_series:
      - {series: 'meshd_http_certificate_expiry_timestamp_seconds{instance="node1", host="shop.example"}', values: 3600x70}
      - {series: 'meshd_http_certificate_warning_timestamp_seconds{instance="node1", host="shop.example"}', values: 600x70}
      - {series: 'meshd_http_certificate_expiry_timestamp_seconds{instance="node2", host="shop.example"}', values: 3600x15 90000x55}
      - {series: 'meshd_http_certificate_warning_timestamp_seconds{instance="node2", host="shop.example"}', values: 600x15 80000x55}
      - {series: 'meshd_http_certificate_expiry_timestamp_seconds{instance="node1", host="blog.example"}', values: 3600x15 90000x55}
      - {series: 'meshd_http_certificate_warning_timestamp_seconds{instance="node1", host="blog.example"}', values: 600x15 80000x55}
    alert_rule_test:
      - {eval_time: 20m, alertname: MeshdHTTPSCertificateExpires, exp_alerts: []}
      - {eval_time: 59m, alertname: MeshdHTTPSCertificateExpired, exp_alerts: []}
      - {eval_time: 65m, alertname: MeshdHTTPSCertificateExpires, exp_alerts: []}
      - eval_time: 30m
        alertname: MeshdHTTPSCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, host: shop.example}
            exp_annotations:
              summary: The certificate for shop.example expires in 30m 0s
              description: If it comes from a secret, name a secret with a new one in the label mesh.http.certificate. Otherwise renewals fail, and "meshctl http ls" shows why.
      - eval_time: 65m
        alertname: MeshdHTTPSCertificateExpired
        exp_alerts:
          - exp_labels: {severity: critical, host: shop.example}
            exp_annotations:
              summary: The certificate for shop.example has expired
              description: If it comes from a secret, name a secret with a new one in the label mesh.http.certificate. Otherwise renewals fail, and "meshctl http ls" shows why.

  - name: volumes have trouble, and one backup succeeds at its next attempt
    interval: 1m
    input_series:
      - {series: 'meshd_volume_problems{service="db", kind="backup_failed"}', values: 1x70}
      - {series: 'meshd_volume_problems{service="blog", kind="backup_failed"}', values: 1x5 stale}
      - {series: 'meshd_volume_problems{service="wiki", kind="backup_damaged"}', values: 1x70}
      - {series: 'meshd_volume_problems{service="mail", kind="check_overdue"}', values: 1x70}
      - {series: 'meshd_volume_problems{service="git", kind="move_failed"}', values: 1x70}
      - {series: 'meshd_volume_problems{service="shop", kind="backup_shrunk"}', values: 1x70}
      - {series: 'meshd_volume_problems{service="shop", kind="retention_stricter"}', values: 1x70}
    alert_rule_test:
      - eval_time: 1m
        alertname: MeshdVolumeShrunk
        exp_alerts:
          - exp_labels: {severity: critical, service: shop}
            exp_annotations:
              summary: A volume of service shop may have lost its data
              description: '"meshctl doctor" names the volume and its last good backup.'
      - eval_time: 61m
        alertname: MeshdVolumeRetentionStricter
        exp_alerts:
          - exp_labels: {severity: warning, service: shop}
            exp_annotations:
              summary: Service shop will soon keep fewer backups
              description: '"meshctl doctor" says how to undo or confirm that.'
      - {eval_time: 5m, alertname: MeshdVolumeBackupFails, exp_alerts: []}
      - eval_time: 16m
        alertname: MeshdVolumeBackupFails
        exp_alerts:
          - exp_labels: {severity: warning, service: db}
            exp_annotations:
              summary: A backup of the volumes of service db has failed or is overdue
              description: '"meshctl doctor" names the volume and the cause.'
      - eval_time: 1m
        alertname: MeshdVolumeBackupDamaged
        exp_alerts:
          - exp_labels: {severity: critical, service: wiki}
            exp_annotations:
              summary: A check has found damaged backups of volumes
              description: '"meshctl doctor" names the volume. Save its data with "meshctl volume export", and examine the storage of the target.'
      - eval_time: 61m
        alertname: MeshdVolumeBackupMaintenanceFails
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Backups of volumes are not checked, or old ones are not removed
              description: '"meshctl doctor" names the volume and the cause.'
      - eval_time: 16m
        alertname: MeshdVolumeOperationStuck
        exp_alerts:
          - exp_labels: {severity: warning, service: git}
            exp_annotations:
              summary: A move or another operation on volumes does not finish
              description: '"meshctl volume operations" shows what it waits for, or why it fails.'

  - name: one floating address is lost, and one has moved to its last node
    interval: 1m
    input_series:
      - {series: 'meshd_address_held{address="192.0.2.10"}', values: 1x9 0x20}
      - {series: 'meshd_address_standby_nodes{address="192.0.2.10"}', values: 1x9 0x20}
      - {series: 'meshd_address_held{address="192.0.2.11"}', values: 1x30}
      - {series: 'meshd_address_standby_nodes{address="192.0.2.11"}', values: 1x9 0x20}
    alert_rule_test:
      - eval_time: 12m
        alertname: MeshdAddressDown
        exp_alerts:
          - exp_labels: {severity: critical, address: 192.0.2.10}
            exp_annotations:
              summary: The floating address 192.0.2.10 has no known holder, or several
              description: '"meshctl address ls" shows the cause.'
      - eval_time: 26m
        alertname: MeshdAddressWithoutStandby
        exp_alerts:
          - exp_labels: {severity: warning, address: 192.0.2.11}
            exp_annotations:
              summary: No node could take over the floating address 192.0.2.11
              description: '"meshctl address ls" shows the cause.'
