"""What the acceptance test needs of a host: its guest, and measurements of the network."""
