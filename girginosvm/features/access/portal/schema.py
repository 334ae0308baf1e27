"""Tables of the portal feature: its settings, its certificate, and what each center reports about its process."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE portal (
  one INTEGER PRIMARY KEY CHECK (one = 1), public_url TEXT NOT NULL, name TEXT NOT NULL, colour TEXT NOT NULL,
  support TEXT NOT NULL, trusted_proxies TEXT NOT NULL, logo TEXT NOT NULL
) STRICT;
CREATE TABLE portal_certificate (
  one INTEGER PRIMARY KEY CHECK (one = 1), chain TEXT NOT NULL, sealed_key TEXT NOT NULL, names TEXT NOT NULL,
  issuer TEXT NOT NULL, fingerprint TEXT NOT NULL, valid_from_ms INTEGER NOT NULL, valid_until_ms INTEGER NOT NULL
) STRICT;
CREATE TABLE portal_found (
  node TEXT PRIMARY KEY, state TEXT NOT NULL, bind TEXT NOT NULL, fingerprint TEXT NOT NULL, at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
""",
        level=3,
    ),
    # A row means that contracts are strict. A cluster that has users when it gets the table was upgraded.
    SchemaChange(
        2,
        """
CREATE TABLE strict_contracts (one INTEGER PRIMARY KEY CHECK (one = 1)) STRICT;
INSERT INTO strict_contracts SELECT 1 WHERE NOT EXISTS (SELECT 1 FROM user);
""",
        level=4,
    ),
)
