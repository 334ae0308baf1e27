"""The part of the agent that answers tenants."""
