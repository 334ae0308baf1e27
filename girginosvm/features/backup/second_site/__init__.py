"""A cluster that reads the destination of another one, and is ready to take its VMs over."""
