"""The tables of grants, and of the groups through which users have them."""

from typing import Final

from girginosvm.core.registry import SchemaChange

# ``holder`` is the ID of a user or an API token, or PROVIDER/GROUP. ``user_group`` has those groups of a user that had
# a grant at the user's last sign-in.
CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE access_grant (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, kind TEXT NOT NULL, holder TEXT NOT NULL, project TEXT NOT NULL,
  role TEXT NOT NULL, granted_by TEXT NOT NULL, granted_at_ms INTEGER NOT NULL, UNIQUE (holder, project)
) STRICT, WITHOUT ROWID;
CREATE INDEX access_grant_project ON access_grant (project);
CREATE TABLE user_group (user TEXT NOT NULL, holder TEXT NOT NULL, PRIMARY KEY (user, holder)) STRICT, WITHOUT ROWID;
""",
        level=4,
    ),
)
