"""What the entries of the log change, for those who follow the database."""
