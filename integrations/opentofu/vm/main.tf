# The provider knows objects that are read as they are written. A VM has a route for each kind of change, so each kind
# is a resource here. Where the provider insists on a request that a resource does not need, it gets a GET.

terraform {
  required_version = ">= 1.8"
  required_providers {
    restapi = {
      source  = "Mastercard/restapi"
      version = "~> 3.0.0"
    }
  }
}

locals {
  only_at_creation = {
    project  = var.project
    image    = var.image
    node     = var.node
    pool     = var.pool
    network  = var.network
    address  = var.address
    firewall = var.firewall
    ssh_keys = var.ssh_keys
  }
  settings = { for name, value in {
    name          = var.name
    plan          = var.plan
    vcpu          = var.vcpu
    memory_mb     = var.memory_mb
    firmware      = var.firmware
    secure_boot   = var.secure_boot
    tpm           = var.tpm
    os            = var.os
    disk_bus      = var.disk_bus
    nic_model     = var.nic_model
    tags          = var.tags
    notes         = var.notes
    external_id   = var.external_id
    anti_affinity = var.anti_affinity
    protect       = var.protect
  } : name => value if value != null }
  creation = {
    for name, value in merge(local.only_at_creation, local.settings, { disk_gb = var.disk_gb, start = var.running }) :
    name => value if value != null
  }
  later_settings = merge(local.settings, var.delete_protection == null ? {} : { delete_protection = var.delete_protection })
  deletion       = jsonencode({ force = true, purge = var.purge_on_destroy })
  state          = var.running ? "running" : "stopped"

  id           = jsondecode(restapi_object.vm.create_response).id
  created_with = jsondecode(nonsensitive(restapi_object.vm.data))
  impossible_changes = [
    for name, value in merge(local.only_at_creation, { user_data = nonsensitive(var.user_data) }) :
    name if jsonencode(value) != jsonencode(try(local.created_with[name], null))
  ]
}

# Creates the VM. Its ID is read by its name, because the answer has it in another field if the wait ends early.
resource "restapi_object" "vm" {
  path                    = "/v1/vms"
  object_id               = replace(urlencode("${var.project}/${var.name}"), "+", "%20")
  data                    = jsonencode(merge(local.creation, { user_data = var.user_data }))
  read_path               = "/v1/vms/{id}?fresh=1&fields=id"
  update_method           = "GET"
  destroy_method          = "GET"
  ignore_server_additions = true

  lifecycle {
    ignore_changes = [data, object_id]
  }
}

# Deletes the VM by its ID, and so never another one that has got its name.
resource "restapi_object" "deletion" {
  path                    = "/v1/vms"
  object_id               = local.id
  data                    = local.deletion
  create_method           = "GET"
  create_path             = "/v1/vms/{id}"
  read_path               = "/v1/vms/{id}?fresh=1&fields=addresses,macs"
  update_method           = "GET"
  destroy_data            = local.deletion
  ignore_server_additions = true

  lifecycle {
    replace_triggered_by = [restapi_object.vm.create_response]

    precondition {
      condition     = length(local.impossible_changes) == 0
      error_message = "VM ${var.name} exists, so this cannot change: ${join(", ", local.impossible_changes)}. Undo the change, or delete the VM and create a new one with -replace=module.NAME.restapi_object.vm."
    }
    postcondition {
      condition     = self.api_response != ""
      error_message = "VM ${var.name} no longer exists. To forget it, so that the next apply creates a new one: tofu state rm module.NAME"
    }
  }
}

resource "restapi_object" "settings" {
  path           = "/v1/vms"
  object_id      = restapi_object.deletion.object_id
  data           = jsonencode(local.later_settings)
  create_path    = "/v1/vms/{id}/settings"
  read_path      = "/v1/vms/{id}?fresh=1&fields=${join(",", keys(local.later_settings))}"
  update_method  = "POST"
  update_path    = "/v1/vms/{id}/settings"
  destroy_method = "GET"

  lifecycle {
    replace_triggered_by = [restapi_object.vm.create_response]

    # The API also answers a failed operation with 200, so each resource checks its result.
    postcondition {
      condition     = jsondecode(self.api_response) == jsondecode(self.data)
      error_message = "VM ${var.name} did not get its settings. For the reason: girginosvm vm show ${local.id}"
    }
  }
}

resource "restapi_object" "disk" {
  count = var.disk_gb == null ? 0 : 1

  path              = "/v1/vms/${local.id}"
  object_id         = restapi_object.settings.object_id
  data              = jsonencode({ size_gb = var.disk_gb })
  create_path       = "/v1/vms/{id}/disks/resize"
  read_search       = { query_string = "fresh=1", results_key = "disks", search_key = "number", search_value = "0" }
  id_attribute      = "number"
  ignore_changes_to = ["backup", "format", "full_copy", "image", "number", "path", "pool"]
  update_method     = "POST"
  update_path       = "/v1/vms/{id}/disks/resize"
  destroy_method    = "GET"
  destroy_path      = "/v1/vms/{id}"

  lifecycle {
    replace_triggered_by = [restapi_object.vm.create_response]

    postcondition {
      condition     = jsondecode(self.api_response).size_gb == var.disk_gb
      error_message = "The disk of VM ${var.name} was not enlarged. For the reason: girginosvm vm show ${local.id}"
    }
  }
}

resource "restapi_object" "power" {
  depends_on = [restapi_object.settings, restapi_object.disk]

  path           = "/v1/vms"
  object_id      = local.id
  data           = jsonencode({ state = local.state })
  create_method  = "GET"
  create_path    = "/v1/vms/{id}"
  read_path      = "/v1/vms/{id}?fresh=1&fields=state"
  update_method  = "POST"
  update_path    = "/v1/vms/{id}/${var.running ? "start" : "stop"}"
  update_data    = "{}"
  destroy_method = "GET"

  lifecycle {
    replace_triggered_by = [restapi_object.vm.create_response]

    postcondition {
      condition     = jsondecode(self.api_response).state == local.state
      error_message = "VM ${var.name} is not ${local.state}. Apply again, or see the reason: girginosvm vm show ${local.id}"
    }
  }
}
