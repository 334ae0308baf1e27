"""What a reader shows to a user who may not see all rows."""
