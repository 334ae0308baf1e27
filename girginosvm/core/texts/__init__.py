"""The texts that users read: messages by code, and the help pages of errors."""
