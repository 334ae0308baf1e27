"""Checks the passkeys of operators and tenants."""
