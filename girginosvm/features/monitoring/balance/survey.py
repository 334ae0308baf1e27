"""Makes a plan from the database and from the figures of the nodes."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.reserved_memory import reserved_by_node
from girginosvm.features.monitoring.balance.figures import NodeFigures
from girginosvm.features.monitoring.balance.inventory import StoredInventory
from girginosvm.features.monitoring.balance.plan import make_plan
from girginosvm.features.monitoring.balance.plan_types import Host, Plan
from girginosvm.features.monitoring.balance.responses import BalanceNode, describe_node
from girginosvm.features.monitoring.balance.waits import unsettled_nodes
from girginosvm.features.replication.reserve.service import unused_memory
from girginosvm.features.vm.placement_rule.loading import whole_book
from girginosvm.features.vm.placement_rule.returns import RETURNS
from girginosvm.state.reader import Reader

HOSTS: Final = "SELECT id, name FROM node WHERE id NOT IN (SELECT id FROM member WHERE witness) ORDER BY name, id"
_RETURNING: Final = f"""SELECT DISTINCT vm.id, vm.node, vm.memory_bytes, r.home FROM ({RETURNS}) r
  JOIN vm ON vm.id = r.vm ORDER BY vm.id, r.home"""


class Survey(NamedTuple):
    """A plan, with the state of each node before it."""

    plan: Plan
    nodes: list[BalanceNode]


def survey(reader: Reader, figures: Mapping[str, NodeFigures], last: Collection[str] = ()) -> Survey:
    """Return the plan. A node without current figures neither gives nor takes a VM. For ``last``, see ``make_plan``."""
    names, unsettled = reader.mapping(HOSTS), unsettled_nodes(reader)
    usable = {node: figures[node] for node in names if node in figures and node not in unsettled}
    unused, reserved, closed = unused_memory(reader), reserved_by_node(reader), nodes.unschedulable_nodes(reader)
    hosts = {
        node: Host(
            id=node,
            name=names[node],
            cpu=each.cpu,
            memory=each.memory,
            free_bytes=unused[node],
            reserved_bytes=reserved.get(node, 0),
            takes_vms=node not in closed,
        )
        for node, each in usable.items()
    }
    _keep_room_for_returns(reader, hosts, figures)
    book = whole_book(reader, with_groups=True)
    return Survey(
        make_plan(hosts.values(), StoredInventory(reader, usable, book), book, last),
        [
            describe_node(node, name, figures.get(node), is_settled=node not in unsettled)
            for node, name in names.items()
        ],
    )


def _keep_room_for_returns(reader: Reader, hosts: Mapping[str, Host], figures: Mapping[str, NodeFigures]) -> None:
    for row in reader.all(_RETURNING):
        if (home := hosts.get(row["home"])) and not home.cpu.is_short:
            measured = figures[row["node"]].vms if row["node"] in figures else {}
            home.cpu = home.cpu.plus(measured.get(row["id"], (0, 0))[0])
            home.free_bytes -= row["memory_bytes"]
