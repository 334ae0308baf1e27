"""Forwards ports of all nodes to VMs in VPCs and NAT networks (ADR 0072)."""
