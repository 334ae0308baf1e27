"""Networks: bridges for VMs, VLANs, routing, VPCs, and the addresses assigned in them."""
