# Prometheus finds all Envoys and Serai's servers in the catalog.
locals {
  # A sidecar counts the calls of its service at this listener.
  inbound = "envoy_http_conn_manager_prefix=\"public_listener\""
}

job "prometheus" {
  # Serai's web interface asks it at this worker's address.
  constraint {
    attribute = "${node.unique.name}"
    value     = "worker-1"
  }

  group "prometheus" {
    network {
      port "http" { static = 9090 }
    }

    service {
      name = "prometheus"
      port = "http"
      check {
        type     = "http"
        path     = "/-/ready"
        interval = "5s"
        timeout  = "3s"
      }
    }

    task "prometheus" {
      driver = "raw_exec"
      consul {} # Nomad logs in for the task, and gives it the token
      config {
        command = "prometheus"
        args    = ["--config.file=secrets/prometheus.yml", "--storage.tsdb.path=local/data"]
      }

      template {
        destination = "secrets/prometheus.yml"
        data        = <<-YAML
          global: { scrape_interval: 5s, evaluation_interval: 5s }
          rule_files: [../local/rules.yml]
          scrape_configs:
            - job_name: envoy
              consul_sd_configs: &catalog
                - server: 127.0.0.1:8500
                  token: {{ env "CONSUL_TOKEN" }}
                  refresh_interval: 5s
              relabel_configs:
                # A sidecar has the same metadata as its service.
                - { source_labels: [__meta_consul_service], regex: .*-sidecar-proxy, action: drop }
                - { source_labels: [__meta_consul_service_metadata_envoy_metrics_port], regex: .+, action: keep }
                - source_labels: [__meta_consul_address, __meta_consul_service_metadata_envoy_metrics_port]
                  separator: ":"
                  target_label: __address__
                - { source_labels: [__meta_consul_service], target_label: service }
            - job_name: serai
              scheme: https
              tls_config: { ca_file: /run/serai/ca.pem }
              bearer_token: {{ env "CONSUL_TOKEN" }}
              metrics_path: /v1/agent/metrics
              consul_sd_configs: *catalog
              relabel_configs:
                - { source_labels: [__meta_consul_service], regex: consul, action: keep }
                - { source_labels: [__meta_consul_address], replacement: "$1:8501", target_label: __address__ }
        YAML
      }

      template {
        destination = "local/rules.yml"
        data        = <<-YAML
          groups:
            - name: services
              rules:
                - record: service:requests:rate1m
                  expr: sum by (service) (rate(envoy_http_downstream_rq_total{${local.inbound}}[1m]))
                - record: service:errors:rate1m
                  expr: sum by (service) (rate(envoy_http_downstream_rq_xx{${local.inbound}, envoy_response_code_class="5"}[1m]))
                - record: service:milliseconds:p99
                  expr: histogram_quantile(0.99, sum by (service, le) (rate(envoy_http_downstream_rq_time_bucket{${local.inbound}}[1m])))
        YAML
      }
    }
  }
}
