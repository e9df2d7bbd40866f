# Nomad on the workers. They find its servers in Serai's catalog.
client {
  enabled  = true
  cni_path = "/usr/lib/cni"
}

acl {
  enabled = true
}

# Tasks of this driver run as root and are not isolated. Real machines use Docker instead.
plugin "raw_exec" {
  config {
    enabled = true
  }
}
