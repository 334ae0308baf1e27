"""What an import reads in the guest, and writes into its copy."""
