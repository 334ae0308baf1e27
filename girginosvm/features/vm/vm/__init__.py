"""VMs: the cluster stores their desired state, and the reconciler of their node creates and runs them."""
