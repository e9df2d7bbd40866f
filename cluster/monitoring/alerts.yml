# Alerts for Serai. `critical` needs a person now, `warning` during the day.
# They expect the jobs and labels of prometheus.yml. `promtool test rules alerts_test.yml` tests them.
groups:
  - name: serai-servers
    rules:
      # A server that restarts without a leader can't check the token of Prometheus. The alert then lasts until the next one fires.
      - alert: SeraiNoLeader
        expr: >-
          min by (job, datacenter) (serai_raft_last_contact) > 5000
          or max by (job, datacenter) (max_over_time(serai_raft_last_contact[4m])) > 5000
          unless on (job, datacenter) serai_raft_last_contact
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: No server has heard from a leader. Writes fail.
          action: Run `serai doctor`. Bring back the lost servers, and do not restart the others.

      - alert: SeraiNoServerScraped
        expr: absent(consul_server_isLeader)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus gets metrics from no server, so most alerts can't fire.
          action: Run `serai doctor`. If the servers run, read the errors on the page Targets of Prometheus.

      - alert: SeraiServerUnhealthy
        expr: min by (job, datacenter, server) (serai_autopilot_server_healthy) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The server {{ $labels.server }} does not answer the leader, or its log is far behind.
          action: Run `serai doctor`, and `journalctl -u serai` on {{ $labels.server }}.

      # A cluster that is meant to have one server never has a reserve.
      - alert: SeraiNoFailureTolerance
        expr: >-
          max by (job, datacenter)
          (consul_autopilot_failure_tolerance and (consul_raft_peers > 1 or serai_raft_expected_peers > 1)) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The cluster stops if one more server fails.
          action: Run `serai doctor`. Repair or replace the missing servers, and restart no other one until then.

      - alert: SeraiFrequentElections
        expr: sum by (job, datacenter) (increase(consul_raft_state_leader[10m])) > 5
        labels: {severity: warning}
        annotations:
          summary: More than five leaders were elected in ten minutes.
          action: Run `serai doctor`. Look for slow disks, busy processors and lost packets between the servers.

      - alert: SeraiSlowDisk
        expr: rate(serai_storage_commit_time_sum[2m]) / rate(serai_storage_commit_time_count[2m]) > 250
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A sync of the log takes {{ $value | printf "%.0f" }} ms on {{ $labels.instance }}.
          action: Stop other users of this disk, or move the data directory to a faster one.

      - alert: SeraiSlowWrites
        expr: >-
          sum by (job, datacenter) (rate(consul_raft_commitTime_sum[2m]))
          / sum by (job, datacenter) (rate(consul_raft_commitTime_count[2m])) > 500
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: A write takes {{ $value | printf "%.0f" }} ms on average.
          action: Run `serai doctor`. The dashboard of the servers shows whether disks or requests are the cause.

      - alert: SeraiBackupTooOld
        expr: min by (job, datacenter) (serai_backup_age_seconds) > 2 * max by (job, datacenter) (serai_backup_interval_seconds)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The last good backup is {{ $value | humanizeDuration }} old.
          action: Run `serai doctor` to see why backups fail. Save one now with `serai snapshot save FILE`.

      - alert: SeraiDatacenterLinkDown
        expr: min by (job, datacenter, remote) (serai_datacenter_up) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A server has no active link to the datacenter {{ $labels.remote }}.
          action: Run `serai datacenter list` for the reason, and `serai doctor` in both datacenters.

      - alert: SeraiDatacenterCopyStale
        expr: min by (job, datacenter) (serai_datacenter_copy_current) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Changes of tokens and config entries do not arrive from the primary datacenter.
          action: Run `serai datacenter list` for the reason. If the copy is held, see `serai datacenter accept -dry-run`.

      - alert: SeraiPeeringDown
        expr: min by (job, datacenter, peer_name) (serai_peering_healthy) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The peering with {{ $labels.peer_name }} is not active.
          action: Run `serai peering read -name {{ $labels.peer_name }}` for the reason, in both clusters.

  - name: serai-nodes
    rules:
      - alert: SeraiNodeDown
        expr: up{job="serai"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Prometheus gets no metrics from {{ $labels.instance }}.
          action: Run `systemctl status serai` there. If it runs, read the error on the page Targets of Prometheus.

      - alert: SeraiNodesFailed
        expr: max by (job, datacenter) (serai_state_failed_nodes) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Nodes that the servers don't hear from: {{ $value }}. Their services count as failed."
          action: "`serai members -status failed` lists them. Start them, or remove them with `serai force-leave NAME`."

      - alert: SeraiAgentCutOff
        expr: serai_client_connected == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The agent {{ $labels.instance }} has no server, and answers with what it knew before.
          action: Run `serai doctor` there. Check that it reaches port 8300 of the servers.

      - alert: SeraiAgentOutOfSync
        expr: serai_sync_pending > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The catalog lacks changes of services or checks on {{ $labels.instance }}.
          action: Run `serai doctor` there. If the token of a service was deleted, register it with a new one.

      - alert: SeraiDiskLow
        expr: serai_disk_free_bytes < serai_disk_size_bytes / 10 and serai_disk_free_bytes < 5 * 2^30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The data directory of {{ $labels.instance }} has {{ $value | humanize1024 }}B of free space.
          action: Free space on this disk, or enlarge it. Delete nothing in the data directory.

      - alert: SeraiDiskFull
        expr: serai_disk_free_bytes < 32 * 2^20
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.instance }} is full.
          action: Free space on this disk. Delete nothing in the data directory. The node goes on by itself.

      - alert: SeraiClockSkew
        expr: abs(serai_clock_seconds - timestamp(serai_clock_seconds)) > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.instance }} differs from that of Prometheus by {{ $value | humanizeDuration }}.
          action: Check `timedatectl` on both machines. From one hour on, certificates can be refused.

      - alert: SeraiTooManyOpenFiles
        expr: process_open_fds{job="serai"} / process_max_fds{job="serai"} > 0.8
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Serai uses {{ $value | humanizePercentage }} of its file descriptors on {{ $labels.instance }}.
          action: Find the client with most connections with `ss -tn`, or raise LimitNOFILE with `systemctl edit serai`.

      # A node renews its certificate 36 days before the end.
      - alert: SeraiNodeCertificateExpiring
        expr: consul_agent_tls_cert_expiry < 18 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The node {{ $labels.instance }} has not renewed its certificate. Less than 18 days are left.
          action: Run `serai doctor` there. Check its clock, and that it reaches a server.

  - name: serai-mesh
    rules:
      # The leader has waited already, so there is no `for`. A new leader needs about 25 s to find the pair again.
      - alert: SeraiMeshPairFailing
        expr: max by (job, datacenter, source, destination, subset, cause) (max_over_time(serai_mesh_failing[1m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The calls of {{ $labels.source }} to {{ $labels.destination }} keep failing: {{ $labels.cause }}."
          action: Run `serai doctor`. It names the cause, and the change that came before it.

      - alert: SeraiMeshCallsFailing
        expr: >-
          sum by (job, datacenter, destination) (rate(serai_mesh_failures_total[2m]))
          / sum by (job, datacenter, destination) (rate(serai_mesh_requests_total[2m])) > 0.05
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.destination }} get a status 5xx."
          action: Read the log of {{ $labels.destination }}. `serai journal` shows what has changed.

      - alert: SeraiNoHealthyUpstream
        expr: >-
          sum by (job, datacenter, consul_destination_service)
          (rate(envoy_cluster_upstream_cx_none_healthy{consul_destination_service!=""}[2m])) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: Calls to {{ $labels.consul_destination_service }} find no healthy instance.
          action: Run `serai doctor`. Start the service and its sidecar, or fix the route or subset that has no instance.

      - alert: SeraiProxyDown
        expr: up{job="serai-envoy"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Prometheus gets no metrics from the Envoy of {{ $labels.instance }}.
          action: Start the Envoy. If it runs, compare its envoy_prometheus_bind_addr with the metadata envoy_metrics_port.

      - alert: SeraiProxyDisconnected
        expr: envoy_control_plane_connected_state{consul_source_service!=""} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The Envoy of {{ $labels.instance }} is not connected to its agent, and gets no changes.
          action: Run `serai connect status` on its machine. Start the agent, or give the proxy a valid token.

      - alert: SeraiProxyMisconfigured
        expr: serai_mesh_proxies_with_problems > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A proxy on {{ $labels.instance }} lacks a part of its configuration, or has refused it.
          action: Run `serai connect status` there. It names the proxy and the reason.

      - alert: SeraiProxyIntentionsOutdated
        expr: max by (job, datacenter, proxy_node, proxy) (serai_mesh_proxy_outdated) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.proxy }} on {{ $labels.proxy_node }} has old intentions, and may admit denied callers."
          action: Run `serai connect status` for the reason. Repair or stop the proxy.

      # The shortest life is one hour, and an agent renews a certificate 18 minutes before its end at the latest.
      - alert: SeraiServiceCertificateExpiring
        expr: serai_mesh_leaf_expiry < 15 * 60
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The certificate of a service on {{ $labels.instance }} has less than 15 minutes left.
          action: Run `serai connect status` and `serai doctor` there. The agent needs a leader to renew it.

      - alert: SeraiMeshCAExpiring
        expr: min by (job, datacenter) ({__name__=~"consul_mesh_active_(root|signing)_ca_expiry"}) < 14 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The root or the intermediate of the mesh has less than 14 days left.
          action: Run `serai connect status`. Set a new certificate with `serai connect ca set-config`, or repair Vault.

      - alert: SeraiVaultUnavailable
        expr: min by (job, datacenter) (serai_mesh_vault_up) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The leader can't use Vault, and so can't renew the intermediate of the mesh.
          action: Run `serai connect status` for the reason. Unseal Vault, or give Serai a valid token.
