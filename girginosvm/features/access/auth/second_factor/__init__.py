"""The second factor of a sign-in: one-time codes from an authenticator app, and recovery codes."""
