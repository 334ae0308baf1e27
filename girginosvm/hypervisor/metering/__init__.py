"""Counts what passes the gateways of VPCs, and limits the speed that the interfaces of a VM have together."""
