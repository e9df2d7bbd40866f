# Step 2, before Nomad starts: who may do what in Serai. The provider reads CONSUL_HTTP_ADDR and CONSUL_HTTP_TOKEN.
terraform {
  required_providers {
    consul = { source = "hashicorp/consul" }
  }
}

# The programs of the machines get their tokens from Vault, with these policies.

resource "consul_acl_policy" "dns" {
  name  = "dns"
  rules = <<-HCL
    node_prefix "" { policy = "read" }
    service_prefix "" { policy = "read" }
  HCL
}

resource "consul_acl_policy" "nomad" {
  name  = "nomad"
  rules = <<-HCL
    agent_prefix "" { policy = "read" }
    node_prefix "" { policy = "write" }
    service_prefix "" { policy = "write" }
    mesh = "write"
  HCL
}

# Nomad's services and tasks log in, and get the rights of the rules that match.

resource "consul_acl_auth_method" "nomad" {
  name = "nomad-workloads"
  type = "jwt"
  config_json = jsonencode({
    JWKSURL          = "http://127.0.0.1:4646/.well-known/jwks.json" # each server has a Nomad beside it
    JWTSupportedAlgs = ["RS256"]
    BoundAudiences   = ["consul.io"]
    ClaimMappings    = { nomad_job_id = "job", nomad_service = "service", nomad_task = "task" }
  })
}

resource "consul_acl_binding_rule" "service" {
  auth_method = consul_acl_auth_method.nomad.name
  selector    = "\"service\" in value"
  bind_type   = "service"
  bind_name   = "$${value.service}"
}

# The terminating gateway shows the certificate of the bank.
resource "consul_acl_binding_rule" "exit" {
  auth_method = consul_acl_auth_method.nomad.name
  selector    = "value.service == \"exit\""
  bind_type   = "service"
  bind_name   = consul_service.bank.name
}

resource "consul_acl_policy" "prometheus" {
  name  = "prometheus"
  rules = <<-HCL
    agent_prefix "" { policy = "read" }
    node_prefix "" { policy = "read" }
    service_prefix "" { policy = "read" }
  HCL
}

resource "consul_acl_binding_rule" "prometheus" {
  auth_method = consul_acl_auth_method.nomad.name
  selector    = "value.job == \"prometheus\" and value.task == \"prometheus\""
  bind_type   = "policy"
  bind_name   = consul_acl_policy.prometheus.name
}
