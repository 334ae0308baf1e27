"""Tables for users, sessions, API tokens and sign-in attempts. Passwords and tokens are stored as hashes only."""

from typing import Final

from girginosvm.core.registry import SchemaChange

# In `sign_in_attempt`, a row without an email counts the attempts of an address over all accounts. From feature level 2
# on, a row without an address counts the attempts for an account over all addresses. `sign_in_source` has the addresses
# from which a user has signed in.
CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE user (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, email TEXT NOT NULL UNIQUE,
  role TEXT NOT NULL CHECK (role IN ('admin', 'operator', 'viewer')),
  password_hash TEXT NOT NULL, must_change INTEGER NOT NULL, disabled INTEGER NOT NULL, created_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX user_order ON user (created_index, id);
CREATE TABLE session (
  token_hash TEXT PRIMARY KEY, user TEXT NOT NULL REFERENCES user (id), address TEXT NOT NULL,
  created_at_ms INTEGER NOT NULL, expires_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX session_user ON session (user);
CREATE TABLE token (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE,
  role TEXT NOT NULL CHECK (role IN ('admin', 'operator', 'viewer')), token_hash TEXT NOT NULL UNIQUE,
  created_by TEXT NOT NULL, created_at_ms INTEGER NOT NULL, expires_at_ms INTEGER, revoked_at_ms INTEGER
) STRICT, WITHOUT ROWID;
CREATE INDEX token_order ON token (created_index, id);
CREATE TABLE sign_in_attempt (
  email TEXT NOT NULL, address TEXT NOT NULL, count INTEGER NOT NULL, last_at_ms INTEGER NOT NULL,
  PRIMARY KEY (email, address)
) STRICT, WITHOUT ROWID;
""",
    ),
    SchemaChange(
        2,
        """
CREATE TABLE sign_in_source (
  user TEXT NOT NULL REFERENCES user (id), source TEXT NOT NULL, last_at_ms INTEGER NOT NULL,
  PRIMARY KEY (user, source)
) STRICT, WITHOUT ROWID;
""",
        level=2,
    ),
    # API tokens can have the role billing.
    SchemaChange(
        3,
        """
CREATE TABLE token_before AS SELECT * FROM token;
DROP TABLE token;
CREATE TABLE token (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE,
  role TEXT NOT NULL CHECK (role IN ('admin', 'operator', 'viewer', 'billing')), token_hash TEXT NOT NULL UNIQUE,
  created_by TEXT NOT NULL, created_at_ms INTEGER NOT NULL, expires_at_ms INTEGER, revoked_at_ms INTEGER
) STRICT, WITHOUT ROWID;
CREATE INDEX token_order ON token (created_index, id);
INSERT INTO token SELECT * FROM token_before ORDER BY id;
DROP TABLE token_before;
""",
        level=3,
    ),
    SchemaChange(
        4,
        """
CREATE TABLE sign_in_settings (one INTEGER PRIMARY KEY CHECK (one = 1), session_ms INTEGER NOT NULL) STRICT;
CREATE TABLE second_factor_role (role TEXT PRIMARY KEY, one INTEGER NOT NULL DEFAULT 1) STRICT, WITHOUT ROWID;
CREATE TABLE second_factor (
  user TEXT PRIMARY KEY, id TEXT NOT NULL, sealed_secret TEXT NOT NULL, confirmed INTEGER NOT NULL DEFAULT 0,
  last_step INTEGER NOT NULL DEFAULT 0, failures INTEGER NOT NULL DEFAULT 0, failed_at_ms INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE TABLE recovery_code (
  user TEXT NOT NULL, code_hash TEXT NOT NULL, PRIMARY KEY (user, code_hash)
) STRICT, WITHOUT ROWID;
CREATE TABLE external_user (
  user TEXT PRIMARY KEY, provider TEXT NOT NULL, subject TEXT NOT NULL, login TEXT NOT NULL,
  UNIQUE (provider, subject)
) STRICT, WITHOUT ROWID;
""",
        level=3,
    ),
    # Users and API tokens can have the role none. The rows that refer to users make way while their table is replaced.
    SchemaChange(
        5,
        """
CREATE TABLE user_before AS SELECT * FROM user;
CREATE TABLE token_before AS SELECT * FROM token;
CREATE TABLE session_before AS SELECT * FROM session;
CREATE TABLE source_before AS SELECT * FROM sign_in_source;
DELETE FROM session;
DELETE FROM sign_in_source;
DROP TABLE user;
DROP TABLE token;
CREATE TABLE user (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, email TEXT NOT NULL UNIQUE,
  role TEXT NOT NULL CHECK (role IN ('admin', 'operator', 'viewer', 'none')),
  password_hash TEXT NOT NULL, must_change INTEGER NOT NULL, disabled INTEGER NOT NULL, created_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX user_order ON user (created_index, id);
CREATE TABLE token (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE,
  role TEXT NOT NULL CHECK (role IN ('admin', 'operator', 'viewer', 'billing', 'none')),
  token_hash TEXT NOT NULL UNIQUE,
  created_by TEXT NOT NULL, created_at_ms INTEGER NOT NULL, expires_at_ms INTEGER, revoked_at_ms INTEGER
) STRICT, WITHOUT ROWID;
CREATE INDEX token_order ON token (created_index, id);
INSERT INTO user SELECT * FROM user_before ORDER BY id;
INSERT INTO token SELECT * FROM token_before ORDER BY id;
INSERT INTO session SELECT * FROM session_before ORDER BY token_hash;
INSERT INTO sign_in_source SELECT * FROM source_before ORDER BY user, source;
DROP TABLE user_before;
DROP TABLE token_before;
DROP TABLE session_before;
DROP TABLE source_before;
""",
        level=4,
    ),
)
