# Serai on the servers, in addition to serai.hcl.
server           = true
bootstrap_expect = 3

connect {
  ca_provider = "vault"
  ca_config {
    address       = "https://10.7.0.1:8200"
    ca_file       = "/run/secrets/vault.pem"
    root_pki_path = "mesh-root"
    auth_method {
      type = "approle"
      params {
        role_id_file_path   = "/run/secrets/role_id"
        secret_id_file_path = "/run/secrets/secret_id"
      }
    }
  }
}

ui_config {
  enabled = true
  metrics_proxy {
    base_url = "http://10.7.0.11:9090"
  }
}
