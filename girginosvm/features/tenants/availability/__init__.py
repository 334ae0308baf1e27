"""Records when and why each VM did not run, and makes monthly statements of that."""
