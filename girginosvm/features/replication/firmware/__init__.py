"""UEFI variables and TPMs in the log, so that a VM can start on another node."""
