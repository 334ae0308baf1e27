"""Batches: one request and one operation for many VMs, with a result for each; and cancelling operations."""
