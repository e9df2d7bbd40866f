# Step 3: the jobs. OpenTofu runs the command `nomad`, which reads NOMAD_ADDR and NOMAD_TOKEN.

variable "price" {
  description = "Of a teapot, in euros."
  default     = 12
}

locals {
  # The variables of each job.
  services = {
    web      = { text = "one teapot, ordered", upstreams = jsonencode(["stock", "payments"]) }
    stock    = { text = "reserved" }
    payments = { text = "${var.price} euros charged", upstreams = jsonencode(["bank"]) }
  }
  jobs = merge(
    { for name, own in local.services : name => { file = "service.nomad.hcl", variables = merge(own, { name = name }) } },
    { for name in ["ingress", "exit", "prometheus"] : name => { file = "${name}.nomad.hcl", variables = {} } },
  )
}

# Stops a job when it leaves the list. A change must not stop it, so this is a resource of its own.
resource "terraform_data" "job" {
  for_each = local.jobs

  provisioner "local-exec" {
    when    = destroy
    command = "nomad job stop -detach -purge ${each.key}"
  }
}

# Gives Nomad each new version of a job. Nomad then replaces one instance after another.
resource "terraform_data" "version" {
  for_each   = local.jobs
  depends_on = [terraform_data.job]

  triggers_replace = [each.value, filesha256(each.value.file), filesha256("shop.py")]
  provisioner "local-exec" {
    command     = "nomad job run -detach ${each.value.file}"
    environment = { for name, value in each.value.variables : "NOMAD_VAR_${name}" => value }
  }
}
