"""Actions on a VM at fixed times."""
