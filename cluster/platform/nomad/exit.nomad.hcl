# The terminating gateway leads out of the mesh, to the bank.
job "exit" {
  group "exit" {
    network {
      mode = "bridge"
      port "metrics" { to = 9102 }
    }

    service {
      name = "exit"
      meta { envoy_metrics_port = "${NOMAD_HOST_PORT_metrics}" }
      connect {
        gateway {
          terminating {
            service { name = "bank" }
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
