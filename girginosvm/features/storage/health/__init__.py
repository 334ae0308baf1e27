"""The health of each node's storage: SMART, I/O errors, software RAID and free space (ADR 0053)."""
