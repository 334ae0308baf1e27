"""Changes of existing VMs, such as of size, disks and interfaces, and plans, which are named sizes."""
