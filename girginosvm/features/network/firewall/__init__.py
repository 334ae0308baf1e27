"""The filters of VMs: anti-spoofing, firewalls and security groups."""
