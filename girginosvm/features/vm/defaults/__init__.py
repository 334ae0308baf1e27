"""Chooses the pool, network, firewall and protection of a new VM whose request leaves them out."""
