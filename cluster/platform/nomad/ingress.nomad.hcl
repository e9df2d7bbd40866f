# The ingress gateway leads visitors from port 8080 of each worker to `web`.
job "ingress" {
  group "ingress" {
    count = 2

    network {
      mode = "bridge"
      port "http" {
        static = 8080
        to     = 8080
      }
      port "metrics" { to = 9102 }
    }

    service {
      name = "ingress"
      port = "http"
      meta { envoy_metrics_port = "${NOMAD_HOST_PORT_metrics}" }
      connect {
        gateway {
          ingress {
            listener {
              port     = 8080
              protocol = "http"
              service {
                name  = "web"
                hosts = ["*"]
              }
            }
          }
        }
        sidecar_task {
          driver = "raw_exec"
          config {
            command  = "envoy"
            work_dir = "${NOMAD_ALLOC_DIR}/.."
            args = ["-c", "${NOMAD_SECRETS_DIR}/envoy_bootstrap.json", "--concurrency", "1", "--disable-hot-restart",
                    "--drain-time-s", "3", "--drain-strategy", "immediate"]
          }
        }
      }
    }
  }
}
