"""The processors that nodes offer and VMs need, and the cores and huge pages that belong to one VM."""
