# One service of the shop, with a sidecar, on each of the two workers.
variable "name" { type = string }
variable "text" { type = string }
variable "upstreams" {
  type    = list(string)
  default = []
}

locals {
  # The service reaches each upstream at a port of its own loopback.
  ports = { for number, name in var.upstreams : name => 9191 + number }
}

job "service" {
  id   = var.name
  name = var.name

  group "service" {
    count          = 2
    shutdown_delay = "5s"
    constraint { distinct_hosts = true }
    update { min_healthy_time = "3s" }

    network {
      mode = "bridge"
      port "metrics" { to = 9102 }
    }

    service {
      name = var.name
      port = "9000"
      meta { envoy_metrics_port = "${NOMAD_HOST_PORT_metrics}" }
      check {
        name     = "answers"
        expose   = true
        type     = "http"
        path     = "/health"
        interval = "5s"
        timeout  = "3s"
      }
      connect {
        sidecar_service {
          proxy {
            dynamic "upstreams" {
              for_each = local.ports
              content {
                destination_name = upstreams.key
                local_bind_port  = upstreams.value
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

    task "app" {
      driver = "raw_exec"
      config {
        command = "python3"
        args    = concat(["local/shop.py", "127.0.0.1", var.name, var.text], [for name in var.upstreams : local.ports[name]])
      }
      template {
        data        = file("shop.py")
        destination = "local/shop.py"
      }
    }
  }
}
