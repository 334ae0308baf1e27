"""The test of a node's host with a small VM, which `selftest --host` requests."""
