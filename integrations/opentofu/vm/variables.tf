# A variable that is null is not sent: a new VM gets the cluster's default, and another one keeps its value.

variable "name" {
  description = "Name of the VM in its project."
  type        = string
  nullable    = false
}

variable "image" {
  description = "Image to create the VM from. It cannot change."
  type        = string
  nullable    = false
}

variable "project" {
  description = "Project of the VM. It cannot change."
  type        = string
  default     = "default"
  nullable    = false
}

variable "node" {
  description = "Node to create the VM on. It cannot change."
  type        = string
  default     = null
}

variable "pool" {
  description = "Storage pool of the first disk. It cannot change."
  type        = string
  default     = null
}

variable "network" {
  description = "Network of the first interface. It cannot change."
  type        = string
  default     = null
}

variable "address" {
  description = "IPv4 address of the first interface. It cannot change."
  type        = string
  default     = null
}

variable "firewall" {
  description = "Firewall preset: open, web, db, ssh-only or locked. It cannot change."
  type        = string
  default     = null
}

variable "ssh_keys" {
  description = "List of public SSH keys. It cannot change."
  type        = list(string)
  default     = null
}

variable "user_data" {
  description = "User-data for cloud-init. It is stored in the state, and cannot change."
  type        = string
  default     = ""
  nullable    = false
  sensitive   = true
}

variable "plan" {
  description = "Name of the plan that sets size and limits."
  type        = string
  default     = null
}

variable "vcpu" {
  description = "Number of virtual CPUs."
  type        = number
  default     = null
}

variable "memory_mb" {
  description = "Memory in MiB."
  type        = number
  default     = null
}

variable "disk_gb" {
  description = "Size of the first disk in GiB. It can only grow."
  type        = number
  default     = null
}

variable "firmware" {
  description = "Firmware: bios or uefi."
  type        = string
  default     = null
}

variable "secure_boot" {
  description = "Boot only signed systems. It changes only while the VM is off."
  type        = bool
  default     = null
}

variable "tpm" {
  description = "Whether the VM has a TPM. It changes only while the VM is off."
  type        = bool
  default     = null
}

variable "os" {
  description = "Operating system of the guest: linux or windows."
  type        = string
  default     = null
}

variable "disk_bus" {
  description = "Bus of the disks: virtio or sata."
  type        = string
  default     = null
}

variable "nic_model" {
  description = "Model of the interfaces: virtio or e1000e."
  type        = string
  default     = null
}

variable "tags" {
  description = "All tags of the VM."
  type        = set(string)
  default     = null
}

variable "notes" {
  description = "Free text."
  type        = string
  default     = null
}

variable "external_id" {
  description = "ID of the VM in another system."
  type        = string
  default     = null
}

variable "anti_affinity" {
  description = "Group whose VMs run on different nodes."
  type        = string
  default     = null
}

variable "protect" {
  description = "Restart the VM on another node if its host fails. The apply does not wait for the copy of local disks."
  type        = bool
  default     = null
}

variable "delete_protection" {
  description = "Let the cluster refuse to delete the VM."
  type        = bool
  default     = null
}

variable "running" {
  description = "Whether the VM runs."
  type        = bool
  default     = true
  nullable    = false
}

variable "purge_on_destroy" {
  description = "Delete the disks with the VM. Otherwise they are retained. Apply it before you destroy."
  type        = bool
  default     = false
  nullable    = false
}
