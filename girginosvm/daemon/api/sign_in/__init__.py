"""The ways to sign in: with a password and a second factor, and through an identity provider."""
