# Vault on server-1. Another file adds a listener without TLS on the machine's loopback.
storage "file" {
  path = "/run/own/server-1/vault/data"
}

listener "tcp" {
  address       = "10.7.0.1:8200"
  tls_cert_file = "/run/secrets/vault.pem"
  tls_key_file  = "/run/secrets/vault.key"
}
