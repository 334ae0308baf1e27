"""Tables of the membership feature: members, former members, join tokens and CAs."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    # member_gone keeps the ids of former members for ever: they must never be admitted again.
    SchemaChange(
        1,
        """
CREATE TABLE member (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, address TEXT NOT NULL UNIQUE,
  api TEXT NOT NULL, state TEXT NOT NULL CHECK (state IN ('joining', 'member')), witness INTEGER NOT NULL,
  at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE member_gone (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL, reason TEXT NOT NULL, at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE join_token (
  token_hash TEXT PRIMARY KEY, created_index INTEGER NOT NULL, created_by TEXT NOT NULL, expires_at_ms INTEGER NOT NULL,
  used_by TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE authority (
  id INTEGER PRIMARY KEY CHECK (id = 1), certificate TEXT NOT NULL, sealed_key TEXT NOT NULL, at_ms INTEGER NOT NULL
) STRICT;
""",
    ),
    # A drained member keeps the log and gives its vote away, so that the host can be switched off without any effect.
    SchemaChange(2, "ALTER TABLE member ADD COLUMN drained INTEGER NOT NULL DEFAULT 0;\n"),
    # One CA is used. A newer one is offered until every member trusts it; an older one is trusted until no member uses
    # a certificate of it. Each comes with a cluster key, which is encrypted with the key before.
    SchemaChange(
        3,
        """
CREATE TABLE ca (
  generation INTEGER PRIMARY KEY, certificate TEXT NOT NULL, sealed_key TEXT NOT NULL, sealed_cluster_key TEXT NOT NULL,
  phase TEXT NOT NULL CHECK (phase IN ('offered', 'used', 'old')), born_index INTEGER NOT NULL, at_ms INTEGER NOT NULL
) STRICT;
INSERT INTO ca SELECT 1, certificate, sealed_key, '', 'used', 0, at_ms FROM authority;
DROP TABLE authority;
CREATE TABLE member_trust (
  member TEXT PRIMARY KEY, trusts INTEGER NOT NULL, shows INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
""",
    ),
    # The operators' leader preference.
    SchemaChange(
        4,
        "ALTER TABLE member ADD COLUMN lead TEXT NOT NULL DEFAULT '' CHECK (lead IN ('', 'first', 'any', 'last'));\n",
    ),
    # A revoked token stays in the table until it is old.
    SchemaChange(5, "ALTER TABLE join_token ADD COLUMN revoked_at_ms INTEGER;\n"),
    # The leader preference of a lost member, for the case that its host returns under another id.
    SchemaChange(6, "ALTER TABLE member_gone ADD COLUMN lead TEXT NOT NULL DEFAULT '';\n"),
    # The voters of Raft's configuration, as the leader has last reported them.
    SchemaChange(7, "CREATE TABLE member_vote (member TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;\n", level=3),
    # The member as which the host of a removed one was last admitted.
    SchemaChange(
        8,
        "CREATE TABLE member_successor (former TEXT PRIMARY KEY, member TEXT NOT NULL) STRICT, WITHOUT ROWID;\n",
        level=5,
    ),
)
