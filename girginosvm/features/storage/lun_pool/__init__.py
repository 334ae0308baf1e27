"""What only a storage pool on a LUN needs: the list of LUNs, their test, their paths, and their release."""
