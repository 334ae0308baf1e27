"""PCI devices, virtual functions and USB devices of hosts in VMs, by a name that holds on all nodes."""
