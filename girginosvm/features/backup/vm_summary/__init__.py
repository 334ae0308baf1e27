"""Says in one sentence where a VM runs, and whether it is protected, backed up and reachable."""
