"""Public SSH keys that are saved under a name, to be chosen for VMs."""
