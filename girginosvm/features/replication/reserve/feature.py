"""The manifest of the feature ``reserve``."""

from typing import Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.replication.reserve import commands, queries, schema

MANIFEST: Final = Feature(
    name="reserve",
    actions=(commands.SetReserve, queries.ListReserves),
    schema=schema.CHANGES,
    holdings=(Holding("node_reserve", node=Delete()),),
    event_messages={
        "cluster.reserve-set.node": "memory is reserved for the failure of any one node",
        "cluster.reserve-set.domain": "memory is reserved for the failure of any one failure domain",
        "cluster.reserve-set.none": "no memory is reserved for failovers",
    },
)
