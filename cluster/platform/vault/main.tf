# Step 1, before Serai starts: Vault gets the mesh's root, and the secrets engine for Serai's tokens.
# The provider reads VAULT_ADDR and VAULT_TOKEN.
terraform {
  required_providers {
    vault = { source = "hashicorp/vault" }
  }
}

variable "management_token" {
  description = "acl.tokens.initial_management of Serai's servers. Vault creates all other tokens with it."
  type        = string
  sensitive   = true
}

locals {
  day = 24 * 3600
}

# The root's key never leaves Vault.

resource "vault_mount" "root" {
  path                  = "mesh-root"
  type                  = "pki"
  max_lease_ttl_seconds = 3650 * local.day
}

resource "vault_pki_secret_backend_root_cert" "root" {
  backend     = vault_mount.root.path
  type        = "internal"
  common_name = "Root of the shop's mesh"
  key_type    = "ec"
  key_bits    = 256
  ttl         = 3650 * local.day
}

# Serai's servers log in with an AppRole, and have their intermediate certificate signed.

resource "vault_policy" "serai" {
  name   = "serai"
  policy = <<-HCL
    path "${vault_mount.root.path}/root/sign-intermediate" { capabilities = ["update"] }
    # With these, the old root signs a new one.
    path "${vault_mount.root.path}/root/sign-self-issued" { capabilities = ["update", "sudo"] }
    path "${vault_mount.root.path}/issuer/+/sign-self-issued" { capabilities = ["update"] }
  HCL
}

resource "vault_auth_backend" "approle" {
  type = "approle"
}

resource "vault_approle_auth_backend_role" "serai" {
  backend        = vault_auth_backend.approle.path
  role_name      = "serai"
  token_policies = [vault_policy.serai.name]
  token_ttl      = 3600
}

resource "vault_approle_auth_backend_role_secret_id" "serai" {
  backend   = vault_auth_backend.approle.path
  role_name = vault_approle_auth_backend_role.serai.role_name
}

output "role_id" {
  value = vault_approle_auth_backend_role.serai.role_id
}

output "secret_id" {
  value     = vault_approle_auth_backend_role_secret_id.serai.secret_id
  sensitive = true
}

# `vault read consul/creds/ROLE` creates a token in Serai. Vault deletes the token when its lease ends.

resource "vault_consul_secret_backend" "serai" {
  path                      = "consul"
  address                   = "127.0.0.1:8500"
  token                     = var.management_token
  default_lease_ttl_seconds = 30 * local.day
  max_lease_ttl_seconds     = 30 * local.day
}

# Each role has one policy. Step 2 creates `dns` and `nomad`.
resource "vault_consul_secret_backend_role" "role" {
  for_each = { operator = "global-management", dns = "dns", nomad = "nomad" }

  backend         = vault_consul_secret_backend.serai.path
  name            = each.key
  consul_policies = [each.value]
}
