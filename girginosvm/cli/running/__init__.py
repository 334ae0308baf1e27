"""Runs a parsed command on an agent. `steps` declares what single commands do differently."""
