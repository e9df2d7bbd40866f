# Step 2, too: the settings of the mesh. Nomad writes the entries of the two gateways from their jobs.

resource "consul_config_entry" "proxy_defaults" {
  kind = "proxy-defaults"
  name = "global"
  config_json = jsonencode({
    Config = {
      protocol                   = "http"
      envoy_prometheus_bind_addr = "0.0.0.0:9102"
    }
  })
}

# Each service with its callers. The mesh refuses all other calls.
resource "consul_config_entry_service_intentions" "callers" {
  for_each = {
    web      = ["ingress"]
    stock    = ["web"]
    payments = ["web"]
    bank     = ["payments"]
  }

  name = each.key
  dynamic "sources" {
    for_each = each.value
    content {
      name       = sources.value
      action     = "allow"
      type       = "consul"
      precedence = 9
    }
  }
}

# The bank is outside of the mesh. Its machine has no agent.

resource "consul_node" "bank" {
  name    = "bank"
  address = "10.7.0.254"
}

resource "consul_service" "bank" {
  name = "bank"
  node = consul_node.bank.name
  port = 9000
}
