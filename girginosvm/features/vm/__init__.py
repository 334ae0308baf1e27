"""VMs: their life, hardware, snapshots and moves."""
