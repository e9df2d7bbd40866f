# Prometheus finds Serai's nodes and Envoys in the catalog. It asks the agent of its own machine.
# Replace SERAI_TOKEN with the secret of a token that has the rules of policy.hcl.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # All servers, and each client agent that has a service.
  - job_name: serai
    scheme: https
    metrics_path: /v1/agent/metrics
    params:
      format: [prometheus]
    bearer_token: &token SERAI_TOKEN
    tls_config: &tls
      ca_file: /run/serai/ca.pem
    consul_sd_configs: &catalog
      - server: 127.0.0.1:8501
        scheme: https
        token: *token
        tls_config: *tls
        allow_stale: true
        refresh_interval: 30s
    relabel_configs:
      # Nodes that were registered through the catalog have no agent. Mark them with the node metadata external-node.
      - source_labels: [__meta_consul_metadata_external_node]
        regex: "true"
        action: drop
      - source_labels: [__meta_consul_address]
        replacement: $1:8501
        target_label: __address__
      - source_labels: [__meta_consul_address]
        regex: (.*:.*)
        replacement: "[$1]:8501"
        target_label: __address__
      - source_labels: [__meta_consul_node]
        target_label: instance
      - source_labels: [__meta_consul_dc]
        target_label: datacenter

  # The Envoy of each service that has the metadata envoy_metrics_port.
  - job_name: serai-envoy
    consul_sd_configs: *catalog
    relabel_configs:
      - source_labels: [__meta_consul_service_metadata_envoy_metrics_port]
        regex: .+
        action: keep
      # A sidecar has the same metadata as its service.
      - source_labels: [__meta_consul_service]
        regex: .*-sidecar-proxy
        action: drop
      - source_labels: [__meta_consul_address, __meta_consul_service_metadata_envoy_metrics_port]
        separator: ":"
        target_label: __address__
      - source_labels: [__meta_consul_address, __meta_consul_service_metadata_envoy_metrics_port]
        regex: (.*:.*);(.*)
        replacement: "[$1]:$2"
        target_label: __address__
      - source_labels: [__meta_consul_node, __meta_consul_service_id]
        separator: /
        target_label: instance
      - source_labels: [__meta_consul_service]
        target_label: service
      - source_labels: [__meta_consul_dc]
        target_label: datacenter
