"""The clients for OpenID Connect and LDAP. They raise SendError, with the reason, if a server fails."""
