"""The acceptance test, `selftest --cluster`: each node tries the ordinary commands on small VMs (ADR 0085)."""
