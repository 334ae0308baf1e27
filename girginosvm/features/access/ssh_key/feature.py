"""The manifest of the feature ``ssh_key``."""

from typing import Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature, SchemaChange
from girginosvm.features.access.ssh_key import commands

# ``customer`` and ``user`` together are the owner. The tenants of a customer share its keys, whose ``user`` is empty.
# An empty ``customer`` is left for the keys of operators.
_TABLE: Final = """
CREATE TABLE ssh_key (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, customer TEXT NOT NULL, user TEXT NOT NULL, name TEXT NOT NULL,
  public_key TEXT NOT NULL, fingerprint TEXT NOT NULL, created_by TEXT NOT NULL, created_at_ms INTEGER NOT NULL,
  UNIQUE (customer, user, name), UNIQUE (customer, user, fingerprint)
) STRICT, WITHOUT ROWID;
"""

MANIFEST: Final = Feature(
    name="ssh_key",
    actions=(commands.SaveSshKey, commands.RenameSshKey, commands.RemoveSshKey),
    schema=(SchemaChange(1, _TABLE, level=4),),
    holdings=(Holding("ssh_key", customer=Delete()),),
    event_messages={
        "ssh-key.saved": "SSH key {name} of customer {customer} was saved",
        "ssh-key.renamed": "SSH key {former} of customer {customer} was renamed to {name}",
        "ssh-key.removed": "SSH key {name} of customer {customer} was deleted",
    },
)
