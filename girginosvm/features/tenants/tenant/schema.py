"""Tables for the users of customers, and for their sessions, API tokens, links and second factors.

Passwords, tokens, links and recovery codes are stored as hashes. The secret of a second factor is encrypted.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

# An e-mail address is unique only within its customer. `password_hash` is empty until the user has chosen a password.
# The row of a session or token never changes: a command of its tenant is refused unless the row is still the same.
CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE tenant_user (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, customer TEXT NOT NULL, email TEXT NOT NULL,
  role TEXT NOT NULL CHECK (role IN ('owner', 'member', 'reader')), password_hash TEXT NOT NULL,
  created_at_ms INTEGER NOT NULL, signed_in_at_ms INTEGER, is_locked INTEGER NOT NULL DEFAULT 0,
  UNIQUE (customer, email)
) STRICT, WITHOUT ROWID;
CREATE INDEX tenant_user_email ON tenant_user (email);
CREATE TABLE tenant_session (
  id TEXT PRIMARY KEY, user TEXT NOT NULL, secret_hash TEXT NOT NULL UNIQUE, address TEXT NOT NULL,
  created_at_ms INTEGER NOT NULL, expires_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX tenant_session_user ON tenant_session (user);
CREATE INDEX tenant_session_expiry ON tenant_session (expires_at_ms);
CREATE TABLE tenant_token (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, user TEXT NOT NULL, name TEXT NOT NULL,
  role TEXT NOT NULL CHECK (role IN ('owner', 'member', 'reader')), secret_hash TEXT NOT NULL UNIQUE,
  created_at_ms INTEGER NOT NULL, expires_at_ms INTEGER, UNIQUE (user, name)
) STRICT, WITHOUT ROWID;
CREATE TABLE tenant_link (
  secret_hash TEXT PRIMARY KEY, user TEXT NOT NULL, kind TEXT NOT NULL CHECK (kind IN ('sign-in', 'invitation')),
  opens_vm TEXT NOT NULL, created_by TEXT NOT NULL, expires_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX tenant_link_user ON tenant_link (user);
CREATE INDEX tenant_link_expiry ON tenant_link (expires_at_ms);
CREATE INDEX tenant_link_creator ON tenant_link (created_by);
CREATE TABLE tenant_second_factor (
  user TEXT PRIMARY KEY, secret TEXT NOT NULL, is_confirmed INTEGER NOT NULL, last_step INTEGER NOT NULL,
  attempts INTEGER NOT NULL, last_attempt_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE tenant_recovery_code (
  user TEXT NOT NULL, code_hash TEXT NOT NULL, PRIMARY KEY (user, code_hash)
) STRICT, WITHOUT ROWID;
""",
        level=3,
    ),
    # When a session was last used, and when its user last gave password or code again. Without a row, both were at
    # the sign-in.
    SchemaChange(
        2,
        """
CREATE TABLE tenant_session_use (
  session TEXT PRIMARY KEY, used_at_ms INTEGER NOT NULL, confirmed_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER tenant_session_ended AFTER DELETE ON tenant_session BEGIN
  DELETE FROM tenant_session_use WHERE session = old.id;
END;
""",
        level=4,
    ),
)
