"""The manifest of the feature ``port_offer``. In its table, an empty ``customer`` stands for all customers."""

from typing import Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature, SchemaChange
from girginosvm.features.tenants.port_offer import commands, queries

_TABLE: Final = """
CREATE TABLE port_offer (
  customer TEXT PRIMARY KEY, id TEXT NOT NULL, created_index INTEGER NOT NULL, first_port INTEGER NOT NULL,
  last_port INTEGER NOT NULL, per_vm INTEGER NOT NULL, address TEXT NOT NULL
) STRICT, WITHOUT ROWID;
"""

MANIFEST: Final = Feature(
    name="port_offer",
    actions=(queries.ListPortOffers, commands.SetPortOffer, commands.RemovePortOffer),
    schema=(SchemaChange(1, _TABLE, level=4),),
    holdings=(Holding("port_offer", customer=Delete()),),
    admin_permissions=("offer.change",),
    event_messages={
        "offer.ports-set": "the ports {ports} are offered to all customers, {count} for each VM",
        "offer.ports-set.customer": "the ports {ports} are offered to customer {customer}, {count} for each VM",
        "offer.ports-removed": "the ports {ports} are no longer offered to all customers",
        "offer.ports-removed.customer": "the ports {ports} are no longer offered to customer {customer}",
    },
)
