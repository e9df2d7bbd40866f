# For `promtool test rules alerts_test.yml`. Each alert is quiet at first, and then fires.
# `5x3` stands for four samples with the value 5, `0+2x3` for 0 2 4 6.
rule_files:
  - alerts.yml
evaluation_interval: 1m

tests:
  # One server that is cut off is not enough.
  - interval: 1m
    input_series:
      - series: serai_raft_last_contact{job="serai", instance="s1"}
        values: 0x9 60000+60000x9
      - series: serai_raft_last_contact{job="serai", instance="s2"}
        values: 60000+60000x19
    alert_rule_test:
      - {alertname: SeraiNoLeader, eval_time: 9m, exp_alerts: []}
      - alertname: SeraiNoLeader
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: serai, severity: critical}
            exp_annotations:
              summary: No server has heard from a leader. Writes fail.
              action: Run `serai doctor`. Bring back the lost servers, and do not restart the others.

  # The last server restarts, and answers no more.
  - interval: 1m
    input_series:
      - series: serai_raft_last_contact{job="serai", instance="s1"}
        values: 60000+60000x4 stale
    alert_rule_test:
      - alertname: SeraiNoLeader
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: serai, severity: critical}
            exp_annotations:
              summary: No server has heard from a leader. Writes fail.
              action: Run `serai doctor`. Bring back the lost servers, and do not restart the others.

  # One server that answers is enough.
  - interval: 1m
    input_series:
      - series: consul_server_isLeader{job="serai", instance="s1"}
        values: 0x9 stale
    alert_rule_test:
      - {alertname: SeraiNoServerScraped, eval_time: 9m, exp_alerts: []}
      - {alertname: SeraiNoServerScraped, eval_time: 11m, exp_alerts: []}
      - alertname: SeraiNoServerScraped
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: Prometheus gets metrics from no server, so most alerts can't fire.
              action: Run `serai doctor`. If the servers run, read the errors on the page Targets of Prometheus.

  # A restart is too short.
  - interval: 1m
    input_series:
      - series: serai_autopilot_server_healthy{job="serai", instance="s1", server="s2"}
        values: 1 0 0 1x6 0x9
      - series: serai_autopilot_server_healthy{job="serai", instance="s1", server="s1"}
        values: 1x19
    alert_rule_test:
      - {alertname: SeraiServerUnhealthy, eval_time: 2m, exp_alerts: []}
      - alertname: SeraiServerUnhealthy
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: serai, server: s2, severity: warning}
            exp_annotations:
              summary: The server s2 does not answer the leader, or its log is far behind.
              action: Run `serai doctor`, and `journalctl -u serai` on s2.

  # A cluster of one server has no alert.
  - interval: 1m
    input_series:
      - series: consul_autopilot_failure_tolerance{job="serai", instance="s1"}
        values: 1x9 0x9
      - series: consul_raft_peers{job="serai", instance="s1"}
        values: 3x19
      - series: consul_autopilot_failure_tolerance{job="serai", instance="lab", datacenter="lab"}
        values: 0x19
      - series: consul_raft_peers{job="serai", instance="lab", datacenter="lab"}
        values: 1x19
    alert_rule_test:
      - {alertname: SeraiNoFailureTolerance, eval_time: 9m, exp_alerts: []}
      - {alertname: SeraiNoFailureTolerance, eval_time: 14m, exp_alerts: []}
      - alertname: SeraiNoFailureTolerance
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: serai, severity: critical}
            exp_annotations:
              summary: The cluster stops if one more server fails.
              action: Run `serai doctor`. Repair or replace the missing servers, and restart no other one until then.

  # One of three servers is left after a recovery.
  - interval: 1m
    input_series:
      - series: consul_autopilot_failure_tolerance{job="serai", instance="s1"}
        values: 0x9
      - series: consul_raft_peers{job="serai", instance="s1"}
        values: 1x9
      - series: serai_raft_expected_peers{job="serai", instance="s1"}
        values: 3x9
    alert_rule_test:
      - alertname: SeraiNoFailureTolerance
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: serai, severity: critical}
            exp_annotations:
              summary: The cluster stops if one more server fails.
              action: Run `serai doctor`. Repair or replace the missing servers, and restart no other one until then.

  # A rolling restart has two elections.
  - interval: 1m
    input_series:
      - series: consul_raft_state_leader{job="serai", instance="s1"}
        values: 0x4 1x14 2+1x4
      - series: consul_raft_state_leader{job="serai", instance="s2"}
        values: 0x5 1x13 2+1x4
    alert_rule_test:
      - {alertname: SeraiFrequentElections, eval_time: 10m, exp_alerts: []}
      - alertname: SeraiFrequentElections
        eval_time: 24m
        exp_alerts:
          - exp_labels: {job: serai, severity: warning}
            exp_annotations:
              summary: More than five leaders were elected in ten minutes.
              action: Run `serai doctor`. Look for slow disks, busy processors and lost packets between the servers.

  # Syncs take 200 ms, and then 400 ms.
  - interval: 1m
    input_series:
      - series: serai_storage_commit_time_sum{job="serai", instance="s1"}
        values: 0+2000x10 24000+4000x9
      - series: serai_storage_commit_time_count{job="serai", instance="s1"}
        values: 0+10x20
    alert_rule_test:
      - {alertname: SeraiSlowDisk, eval_time: 10m, exp_alerts: []}
      - alertname: SeraiSlowDisk
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: serai, instance: s1, severity: warning}
            exp_annotations:
              summary: A sync of the log takes 400 ms on s1.
              action: Stop other users of this disk, or move the data directory to a faster one.

  # Writes take 400 ms, and then 900 ms.
  - interval: 1m
    input_series:
      - series: consul_raft_commitTime_sum{job="serai", instance="s1"}
        values: 0+4000x10 49000+9000x9
      - series: consul_raft_commitTime_count{job="serai", instance="s1"}
        values: 0+10x20
    alert_rule_test:
      - {alertname: SeraiSlowWrites, eval_time: 10m, exp_alerts: []}
      - alertname: SeraiSlowWrites
        eval_time: 17m
        exp_alerts:
          - exp_labels: {job: serai, severity: warning}
            exp_annotations:
              summary: A write takes 900 ms on average.
              action: Run `serai doctor`. The dashboard of the servers shows whether disks or requests are the cause.

  # The newest backup of any server counts.
  - interval: 1m
    input_series:
      - series: serai_backup_age_seconds{job="serai", instance="s1"}
        values: 0+60x40
      - series: serai_backup_age_seconds{job="serai", instance="s2"}
        values: 86400+60x40
      - series: serai_backup_interval_seconds{job="serai", instance="s1"}
        values: 600x40
    alert_rule_test:
      - {alertname: SeraiBackupTooOld, eval_time: 20m, exp_alerts: []}
      - alertname: SeraiBackupTooOld
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: serai, severity: warning}
            exp_annotations:
              summary: The last good backup is 30m 0s old.
              action: Run `serai doctor` to see why backups fail. Save one now with `serai snapshot save FILE`.

  # A restart is too short, and other jobs do not count.
  - interval: 1m
    input_series:
      - series: up{job="serai", instance="s1"}
        values: 1 0 0 1x6 0x9
      - series: up{job="other", instance="s1"}
        values: 0x19
    alert_rule_test:
      - {alertname: SeraiNodeDown, eval_time: 2m, exp_alerts: []}
      - {alertname: SeraiNodeDown, eval_time: 9m, exp_alerts: []}
      - alertname: SeraiNodeDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: serai, instance: s1, severity: warning}
            exp_annotations:
              summary: Prometheus gets no metrics from s1.
              action: Run `systemctl status serai` there. If it runs, read the error on the page Targets of Prometheus.

  # A restart is too short.
  - interval: 1m
    input_series:
      - series: serai_state_failed_nodes{job="serai", instance="s1"}
        values: 0 1 1 0x6 3x9
    alert_rule_test:
      - {alertname: SeraiNodesFailed, eval_time: 2m, exp_alerts: []}
      - alertname: SeraiNodesFailed
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: serai, severity: warning}
            exp_annotations:
              summary: "Nodes that the servers don't hear from: 3. Their services count as failed."
              action: "`serai members -status failed` lists them. Start them, or remove them with `serai force-leave NAME`."

  # A change of the server is too short.
  - interval: 1m
    input_series:
      - series: serai_client_connected{job="serai", instance="a1"}
        values: 1 0 1x7 0x9
    alert_rule_test:
      - {alertname: SeraiAgentCutOff, eval_time: 1m, exp_alerts: []}
      - alertname: SeraiAgentCutOff
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: serai, instance: a1, severity: warning}
            exp_annotations:
              summary: The agent a1 has no server, and answers with what it knew before.
              action: Run `serai doctor` there. Check that it reaches port 8300 of the servers.

  # A busy agent catches up in between.
  - interval: 1m
    input_series:
      - series: serai_sync_pending{job="serai", instance="a1"}
        values: 1 2 1 0 4 1 2 1 0 0 1x9
    alert_rule_test:
      - {alertname: SeraiAgentOutOfSync, eval_time: 7m, exp_alerts: []}
      - alertname: SeraiAgentOutOfSync
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: serai, instance: a1, severity: warning}
            exp_annotations:
              summary: The catalog lacks changes of services or checks on a1.
              action: Run `serai doctor` there. If the token of a service was deleted, register it with a new one.

  # Half of a small disk is enough, and so are 50 GiB of 1 TiB.
  - interval: 1m
    input_series:
      - series: serai_disk_free_bytes{job="serai", instance="s1"}
        values: 1073741824x9 104857600x9
      - series: serai_disk_size_bytes{job="serai", instance="s1"}
        values: 2147483648x19
      - series: serai_disk_free_bytes{job="serai", instance="s2"}
        values: 53687091200x19
      - series: serai_disk_size_bytes{job="serai", instance="s2"}
        values: 1099511627776x19
    alert_rule_test:
      - {alertname: SeraiDiskLow, eval_time: 9m, exp_alerts: []}
      - alertname: SeraiDiskLow
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: serai, instance: s1, severity: warning}
            exp_annotations:
              summary: The data directory of s1 has 100MiB of free space.
              action: Free space on this disk, or enlarge it. Delete nothing in the data directory.

  # 40 MiB are enough to go on.
  - interval: 1m
    input_series:
      - series: serai_disk_free_bytes{job="serai", instance="s1"}
        values: 41943040x9 4096x9
    alert_rule_test:
      - {alertname: SeraiDiskFull, eval_time: 9m, exp_alerts: []}
      - alertname: SeraiDiskFull
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: serai, instance: s1, severity: critical}
            exp_annotations:
              summary: The disk of s1 is full.
              action: Free space on this disk. Delete nothing in the data directory. The node goes on by itself.

  # The clock is 10 s ahead, and then 5 minutes behind.
  - interval: 1m
    input_series:
      - series: serai_clock_seconds{job="serai", instance="s1"}
        values: 10+60x9 300+60x9
    alert_rule_test:
      - {alertname: SeraiClockSkew, eval_time: 9m, exp_alerts: []}
      - alertname: SeraiClockSkew
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: serai, instance: s1, severity: warning}
            exp_annotations:
              summary: The clock of s1 differs from that of Prometheus by 5m 0s.
              action: Check `timedatectl` on both machines. From one hour on, certificates can be refused.

  # 70 % are no problem.
  - interval: 1m
    input_series:
      - series: process_open_fds{job="serai", instance="s1"}
        values: 700x9 900x9
      - series: process_max_fds{job="serai", instance="s1"}
        values: 1000x19
    alert_rule_test:
      - {alertname: SeraiTooManyOpenFiles, eval_time: 9m, exp_alerts: []}
      - alertname: SeraiTooManyOpenFiles
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: serai, instance: s1, severity: warning}
            exp_annotations:
              summary: Serai uses 90% of its file descriptors on s1.
              action: Find the client with most connections with `ss -tn`, or raise LimitNOFILE with `systemctl edit serai`.

  # 35 days are left, and then 17.
  - interval: 1m
    input_series:
      - series: consul_agent_tls_cert_expiry{job="serai", instance="a1"}
        values: 3024000x9 1468800x9
    alert_rule_test:
      - {alertname: SeraiNodeCertificateExpiring, eval_time: 9m, exp_alerts: []}
      - alertname: SeraiNodeCertificateExpiring
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: serai, instance: a1, severity: warning}
            exp_annotations:
              summary: The node a1 has not renewed its certificate. Less than 18 days are left.
              action: Run `serai doctor` there. Check its clock, and that it reaches a server.

  # 2 % fail, and then 20 %.
  - interval: 1m
    input_series:
      - series: serai_mesh_failures_total{job="serai", instance="a1", source="web", destination="api"}
        values: 0+2x10 40+20x9
      - series: serai_mesh_requests_total{job="serai", instance="a1", source="web", destination="api"}
        values: 0+100x20
    alert_rule_test:
      - {alertname: SeraiMeshCallsFailing, eval_time: 10m, exp_alerts: []}
      - alertname: SeraiMeshCallsFailing
        eval_time: 17m
        exp_alerts:
          - exp_labels: {job: serai, destination: api, severity: warning}
            exp_annotations:
              summary: 20% of the requests to api get a status 5xx.
              action: Read the log of api. `serai journal` shows what has changed.

  # A few calls during a restart are not enough.
  - interval: 1m
    input_series:
      - series: envoy_cluster_upstream_cx_none_healthy{job="serai-envoy", instance="a1/web", consul_destination_service="api"}
        values: 0 0 5x8 10+10x9
    alert_rule_test:
      - {alertname: SeraiNoHealthyUpstream, eval_time: 3m, exp_alerts: []}
      - {alertname: SeraiNoHealthyUpstream, eval_time: 9m, exp_alerts: []}
      - alertname: SeraiNoHealthyUpstream
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: serai-envoy, consul_destination_service: api, severity: critical}
            exp_annotations:
              summary: Calls to api find no healthy instance.
              action: Run `serai doctor`. Start the service and its sidecar, or fix the route or subset that has no instance.

  # A restart is too short.
  - interval: 1m
    input_series:
      - series: up{job="serai-envoy", instance="a1/web"}
        values: 1 0 0 1x6 0x9
    alert_rule_test:
      - {alertname: SeraiProxyDown, eval_time: 2m, exp_alerts: []}
      - alertname: SeraiProxyDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: serai-envoy, instance: a1/web, severity: warning}
            exp_annotations:
              summary: Prometheus gets no metrics from the Envoy of a1/web.
              action: Start the Envoy. If it runs, compare its envoy_prometheus_bind_addr with the metadata envoy_metrics_port.

  # Envoys of other meshes do not count.
  - interval: 1m
    input_series:
      - series: envoy_control_plane_connected_state{job="serai-envoy", instance="a1/web", consul_source_service="web"}
        values: 1 0 1x7 0x9
      - series: envoy_control_plane_connected_state{job="other", instance="x"}
        values: 0x19
    alert_rule_test:
      - {alertname: SeraiProxyDisconnected, eval_time: 1m, exp_alerts: []}
      - {alertname: SeraiProxyDisconnected, eval_time: 9m, exp_alerts: []}
      - alertname: SeraiProxyDisconnected
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: serai-envoy, instance: a1/web, consul_source_service: web, severity: warning}
            exp_annotations:
              summary: The Envoy of a1/web is not connected to its agent, and gets no changes.
              action: Run `serai connect status` on its machine. Start the agent, or give the proxy a valid token.

  # A proxy may wait for a moment at its start.
  - interval: 1m
    input_series:
      - series: serai_mesh_proxies_with_problems{job="serai", instance="a1"}
        values: 1 0x8 1x9
    alert_rule_test:
      - {alertname: SeraiProxyMisconfigured, eval_time: 0m, exp_alerts: []}
      - {alertname: SeraiProxyMisconfigured, eval_time: 9m, exp_alerts: []}
      - alertname: SeraiProxyMisconfigured
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: serai, instance: a1, severity: warning}
            exp_annotations:
              summary: A proxy on a1 lacks a part of its configuration, or has refused it.
              action: Run `serai connect status` there. It names the proxy and the reason.

  - interval: 1m
    input_series:
      - series: serai_mesh_proxy_outdated{job="serai", instance="s1", proxy="api-proxy", proxy_node="a1"}
        values: 1x5
    alert_rule_test:
      - {alertname: SeraiProxyIntentionsOutdated, eval_time: 0m, exp_alerts: []}
      - alertname: SeraiProxyIntentionsOutdated
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: serai, proxy: api-proxy, proxy_node: a1, severity: warning}
            exp_annotations:
              summary: api-proxy on a1 has old intentions, and may admit denied callers.
              action: Run `serai connect status` for the reason. Repair or stop the proxy.

  # A certificate of one hour is renewed in time, and the next one is not.
  - interval: 1m
    input_series:
      - series: serai_mesh_leaf_expiry{job="serai", instance="a1"}
        values: 1320-60x4 3600-60x60
    alert_rule_test:
      - {alertname: SeraiServiceCertificateExpiring, eval_time: 4m, exp_alerts: []}
      - alertname: SeraiServiceCertificateExpiring
        eval_time: 53m
        exp_alerts:
          - exp_labels: {job: serai, instance: a1, severity: critical}
            exp_annotations:
              summary: The certificate of a service on a1 has less than 15 minutes left.
              action: Run `serai connect status` and `serai doctor` there. The agent needs a leader to renew it.

  # The intermediate has 180 days left, and then 13.
  - interval: 1m
    input_series:
      - series: consul_mesh_active_root_ca_expiry{job="serai", instance="s1"}
        values: 259200000x19
      - series: consul_mesh_active_signing_ca_expiry{job="serai", instance="s1"}
        values: 15552000x9 1123200x9
    alert_rule_test:
      - {alertname: SeraiMeshCAExpiring, eval_time: 9m, exp_alerts: []}
      - alertname: SeraiMeshCAExpiring
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: serai, severity: critical}
            exp_annotations:
              summary: The root or the intermediate of the mesh has less than 14 days left.
              action: Run `serai connect status`. Set a new certificate with `serai connect ca set-config`, or repair Vault.

  # A short outage is not enough. One server is, because each forwards over its own connections.
  - interval: 1m
    input_series:
      - series: serai_datacenter_up{job="serai", instance="s1", remote="dc2"}
        values: 1x3 0x1 1x3 0x9
      - series: serai_datacenter_up{job="serai", instance="s2", remote="dc2"}
        values: 1x19
      - series: serai_datacenter_up{job="serai", instance="s1", remote="dc3"}
        values: 1x19
    alert_rule_test:
      - {alertname: SeraiDatacenterLinkDown, eval_time: 5m, exp_alerts: []}
      - alertname: SeraiDatacenterLinkDown
        eval_time: 13m
        exp_alerts:
          - exp_labels: {job: serai, remote: dc2, severity: warning}
            exp_annotations:
              summary: A server has no active link to the datacenter dc2.
              action: Run `serai datacenter list` for the reason, and `serai doctor` in both datacenters.

  # The same holds for a peering.
  - interval: 1m
    input_series:
      - series: serai_peering_healthy{job="serai", instance="s1", peer_name="east"}
        values: 1x3 0x1 1x3 0x9
      - series: serai_peering_healthy{job="serai", instance="s1", peer_name="west"}
        values: 1x19
    alert_rule_test:
      - {alertname: SeraiPeeringDown, eval_time: 5m, exp_alerts: []}
      - alertname: SeraiPeeringDown
        eval_time: 13m
        exp_alerts:
          - exp_labels: {job: serai, peer_name: east, severity: warning}
            exp_annotations:
              summary: The peering with east is not active.
              action: Run `serai peering read -name east` for the reason, in both clusters.

  # A copy may be behind for some minutes.
  - interval: 1m
    input_series:
      - series: serai_datacenter_copy_current{job="serai", instance="s1"}
        values: 1x1 0x3 1x3 0x9
    alert_rule_test:
      - {alertname: SeraiDatacenterCopyStale, eval_time: 5m, exp_alerts: []}
      - alertname: SeraiDatacenterCopyStale
        eval_time: 17m
        exp_alerts:
          - exp_labels: {job: serai, severity: warning}
            exp_annotations:
              summary: Changes of tokens and config entries do not arrive from the primary datacenter.
              action: Run `serai datacenter list` for the reason. If the copy is held, see `serai datacenter accept -dry-run`.

  # It fires with the first sample, and lasts while another server becomes the leader.
  - interval: 15s
    input_series:
      - series: serai_mesh_failing{job="serai", instance="s1", source="web", destination="api", cause="denied"}
        values: _x8 1x2 stale
      - series: serai_mesh_failing{job="serai", instance="s2", source="web", destination="api", cause="denied"}
        values: _x13 1x3 stale
    alert_rule_test:
      - {alertname: SeraiMeshPairFailing, eval_time: 1m, exp_alerts: []}
      - alertname: SeraiMeshPairFailing
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: serai, source: web, destination: api, cause: denied, severity: warning}
            exp_annotations:
              summary: "The calls of web to api keep failing: denied."
              action: Run `serai doctor`. It names the cause, and the change that came before it.
      - alertname: SeraiMeshPairFailing
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: serai, source: web, destination: api, cause: denied, severity: warning}
            exp_annotations:
              summary: "The calls of web to api keep failing: denied."
              action: Run `serai doctor`. It names the cause, and the change that came before it.
      - {alertname: SeraiMeshPairFailing, eval_time: 6m, exp_alerts: []}

  # Vault may be sealed for ten minutes.
  - interval: 1m
    input_series:
      - series: serai_mesh_vault_up{job="serai", instance="s1"}
        values: 0x10 1x8 0x20
    alert_rule_test:
      - {alertname: SeraiVaultUnavailable, eval_time: 10m, exp_alerts: []}
      - alertname: SeraiVaultUnavailable
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: serai, severity: warning}
            exp_annotations:
              summary: The leader can't use Vault, and so can't renew the intermediate of the mesh.
              action: Run `serai connect status` for the reason. Unseal Vault, or give Serai a valid token.
