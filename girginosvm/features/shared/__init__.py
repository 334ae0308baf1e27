"""What the features of all areas use. Nothing here has a manifest or a table."""
