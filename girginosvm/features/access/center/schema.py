"""Tables of the center feature: the desired centers, what the nodes report about them, and their certificate."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE center (
  node TEXT PRIMARY KEY, created_index INTEGER NOT NULL, bind TEXT NOT NULL, public_url TEXT NOT NULL,
  at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE center_found (
  node TEXT PRIMARY KEY, bind TEXT NOT NULL, problem TEXT NOT NULL, at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
""",
    ),
    # The certificate that all centers serve. Without a row, each one has its own of the cluster's CA. The other tables
    # are for orders by ACME: the account, what the centers answer to the CA, and whether they can.
    SchemaChange(
        2,
        """
CREATE TABLE center_certificate (
  one INTEGER PRIMARY KEY CHECK (one = 1), created_index INTEGER NOT NULL, source TEXT NOT NULL, chain TEXT NOT NULL,
  sealed_key TEXT NOT NULL, names TEXT NOT NULL, issuer TEXT NOT NULL, fingerprint TEXT NOT NULL,
  valid_from_ms INTEGER NOT NULL, valid_until_ms INTEGER NOT NULL, warning TEXT NOT NULL, reminded INTEGER NOT NULL,
  at_ms INTEGER NOT NULL
) STRICT;
CREATE TABLE center_acme (
  one INTEGER PRIMARY KEY CHECK (one = 1), created_index INTEGER NOT NULL, email TEXT NOT NULL, directory TEXT NOT NULL,
  sealed_key TEXT NOT NULL, order_number INTEGER NOT NULL, order_node TEXT NOT NULL, failures INTEGER NOT NULL,
  retry_at_ms INTEGER NOT NULL, problem_code TEXT NOT NULL, problem TEXT NOT NULL, at_ms INTEGER NOT NULL
) STRICT;
CREATE TABLE center_challenge (
  token TEXT PRIMARY KEY, answer TEXT NOT NULL, order_number INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE center_challenge_found (
  node TEXT PRIMARY KEY, order_number INTEGER NOT NULL, problem TEXT NOT NULL
) STRICT, WITHOUT ROWID;
""",
        level=2,
    ),
    # The account for the certificate of the tenant portal, whose orders use the same tables of challenges.
    # ``certificate_index`` is the log entry that has stored the last certificate of such an order; 0: none.
    SchemaChange(
        3,
        """
CREATE TABLE portal_acme (
  one INTEGER PRIMARY KEY CHECK (one = 1), created_index INTEGER NOT NULL, email TEXT NOT NULL, directory TEXT NOT NULL,
  sealed_key TEXT NOT NULL, order_number INTEGER NOT NULL, order_node TEXT NOT NULL, failures INTEGER NOT NULL,
  retry_at_ms INTEGER NOT NULL, problem_code TEXT NOT NULL, problem TEXT NOT NULL, at_ms INTEGER NOT NULL,
  certificate_index INTEGER NOT NULL
) STRICT;
""",
        level=4,
    ),
)
