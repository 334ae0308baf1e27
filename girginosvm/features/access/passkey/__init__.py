"""Passkeys (WebAuthn): their rows, for operators and tenants, and the requests of operators."""
