"""Scans the physical disks of a host, in a process with more rights than the agent has (ADR 0053)."""
