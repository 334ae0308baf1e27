"""Users, their sessions and second factors, and API tokens."""
