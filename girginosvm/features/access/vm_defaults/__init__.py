"""The stored defaults for new VMs: of the cluster, of projects and of plans."""
