"""Identity providers, through which operators sign in: OpenID Connect and LDAP.

The agent answers the requests of the sign-in page itself (``daemon/api/sign_in``), since they come without a user.
"""
