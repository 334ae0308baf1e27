"""The REST API of tenants, which the agent serves to the tenant portal on a Unix socket."""
