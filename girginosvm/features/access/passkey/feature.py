"""The manifest of the feature ``passkey``. The feature ``tenant`` has the routes and commands of tenants."""

from typing import Final

from girginosvm.core.holdings import Call, Holding, Keep
from girginosvm.core.registry import Feature, SchemaChange
from girginosvm.features.access.passkey import commands, requests, service

# ``user`` is an operator if ``site`` is the panel, and else a tenant. ``passkey_challenge`` has the challenges that
# were answered, until they expire.
_TABLES: Final = """
CREATE TABLE passkey (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, site TEXT NOT NULL CHECK (site IN ('panel', 'portal')),
  user TEXT NOT NULL, name TEXT NOT NULL, host TEXT NOT NULL, credential_id TEXT NOT NULL, public_key TEXT NOT NULL,
  sign_count INTEGER NOT NULL, created_at_ms INTEGER NOT NULL, used_at_ms INTEGER NOT NULL DEFAULT 0,
  counter_failed_at_ms INTEGER NOT NULL DEFAULT 0, needs_password INTEGER NOT NULL DEFAULT 0,
  UNIQUE (user, name), UNIQUE (site, credential_id)
) STRICT, WITHOUT ROWID;
CREATE INDEX passkey_host ON passkey (site, host);
CREATE TABLE passkey_challenge (id TEXT PRIMARY KEY, expires_at_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
"""
# The passkeys whose device has verified its user when they were added, or at a sign-in with the password.
_VERIFIED: Final = """
CREATE TABLE passkey_verified (
  passkey TEXT PRIMARY KEY REFERENCES passkey (id) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
"""

MANIFEST: Final = Feature(
    name="passkey",
    actions=(
        *requests.PUBLIC,
        *requests.SIGNED_IN,
        commands.StorePasskey,
        commands.UsePasskey,
        commands.OpenPasskeySession,
        commands.StorePasskeyName,
        commands.RemovePasskey,
        commands.StorePasskeyCodes,
        commands.UsePasskeyCode,
    ),
    schema=(SchemaChange(1, _TABLES, level=4), SchemaChange(2, _VERIFIED, level=5)),
    holdings=(
        Holding("passkey", restore=Call(service.restrict_after_restore)),
        Holding("passkey_verified", restore=Keep()),
    ),
    event_messages={
        "user.passkey-added": "{email} added the passkey {name}",
        "user.passkey-used": "{email} used the passkey {name}",
        "user.passkey-refused": "the passkey {name} of {email} was refused for its counter; it may have been copied",
        "user.passkey-renamed": "the passkey {former} of {email} was renamed to {name}",
        "user.passkey-removed": "the passkey {name} of {email} was deleted",
    },
)
