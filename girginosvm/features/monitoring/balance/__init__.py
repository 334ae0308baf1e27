"""Moves VMs away from nodes that are short of processor time or memory, and mends broken placement rules."""
