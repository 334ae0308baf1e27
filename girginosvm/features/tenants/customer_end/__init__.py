"""Ends a customer: deletes all that it has, and then the customer itself."""
