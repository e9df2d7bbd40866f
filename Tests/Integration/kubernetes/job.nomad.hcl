variable "name" {}
variable "upstream" {}
variable "folder" {}
variable "envoy" {}

job "application" {
  group "application" {
    network {
      mode = "bridge"
      port "steer" { to = 9000 }
    }

    service {
      name = var.name
      port = "8080"
      meta { steer = "${NOMAD_HOST_PORT_steer}" }
      connect {
        sidecar_service {
          proxy {
            upstreams {
              destination_name = var.upstream
              local_bind_port  = 9191
            }
          }
        }
        sidecar_task {
          driver = "raw_exec"
          config {
            command  = var.envoy
            work_dir = "${NOMAD_ALLOC_DIR}/.."
            args     = ["-c", "${NOMAD_SECRETS_DIR}/envoy_bootstrap.json", "--concurrency", "1", "--disable-hot-restart"]
          }
        }
      }
    }

    task "app" {
      driver = "raw_exec"
      env { TEXT = "nomad" }
      config {
        command = "/usr/bin/python3"
        args    = ["${var.folder}/application.py"]
      }
    }
  }
}
