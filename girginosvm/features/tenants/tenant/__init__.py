"""The users of customers, who sign in to the tenant portal."""
