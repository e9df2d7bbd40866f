# Serai on every machine. Another file gives each one its name, its address, its data directory and its join token.
retry_join = ["10.7.0.1", "10.7.0.2", "10.7.0.3"]

# Programs ask the agent on their own machine. Only HTTPS is open to others, for Prometheus.
ports {
  https = 8501
  grpc  = 8502
}
addresses {
  https = "0.0.0.0"
}

acl {
  enabled                  = true
  default_policy           = "deny"
  enable_token_persistence = true
  require_https_for_tokens = true
}
