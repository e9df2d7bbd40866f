# Nomad on the servers. Another file gives each one its name, its address, its data directory and its token for Serai.
server {
  enabled          = true
  bootstrap_expect = 3
  server_join {
    retry_join     = ["10.7.0.1", "10.7.0.2", "10.7.0.3"]
    retry_interval = "1s"
  }
}

acl {
  enabled = true
}

# Each service and task logs in to Serai with a JWT of its own.
consul {
  service_identity {
    aud = ["consul.io"]
    ttl = "1h"
  }
  task_identity {
    aud = ["consul.io"]
    ttl = "1h"
  }
}
