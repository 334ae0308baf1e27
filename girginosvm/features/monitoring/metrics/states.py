"""Reads the states that a node exports for Prometheus: of itself, of VMs, and as leader of nodes, alerts and storage.

Each state is exported by one node only, so that sums over all nodes are right. A node exports its own VMs, and the
leader those of the nodes that do not respond. A node without a leader exports none, since another one may do that.
"""

from __future__ import annotations

from girginosvm.features.backup.destination.state import all_states
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.monitoring.alert.records import SEVERITIES
from girginosvm.features.monitoring.alert.service import active_alerts
from girginosvm.features.monitoring.metrics.prometheus import Gauge
from girginosvm.features.storage.shared_pool import service as shared
from girginosvm.features.storage.shared_pool.records import shared_pools
from girginosvm.features.vm.vm.queries import states_on
from girginosvm.state.reader import Reader


def own_gauges(node_name: str, *, has_leader: bool, is_leader: bool, has_counters: bool) -> list[Gauge]:
    """Return what a node says about itself, also without a database."""
    values = {
        "node_has_quorum": (has_leader, "1 if the node is the leader of a quorum, or in contact with that leader."),
        "node_is_leader": (is_leader, "1 if the node is the leader."),
        "node_has_counters": (has_counters, "1 if the counters of the host and its VMs could be read."),
    }
    return [Gauge(name, text, [({"node": node_name}, int(value))]) for name, (value, text) in values.items()]


def cluster_gauges(reader: Reader, node: str, *, is_leader: bool) -> list[Gauge]:
    """Return this node's share of the states in the database."""
    names = nodes.node_names(reader)
    lost = reader.column(f"SELECT id FROM node WHERE {nodes.UNRESPONSIVE_SQL} ORDER BY id")
    exported = [each for each in names if (is_leader if each in lost else each == node)]
    vms = [
        (row | {"node": names[each]} | ({"state": "unknown"} if each in lost and each != node else {}), 1)
        for each in exported
        for row in states_on(reader, each)
    ]
    gauges = [Gauge("vm_state", "1 for each VM; its labels have the present and the desired state.", vms)]
    if is_leader:
        reachable = [({"node": name}, int(each not in lost)) for each, name in names.items()]
        gauges.append(Gauge("node_reachable", "1 if the leader reaches the node and gets its reports.", reachable))
        gauges += _alert_gauges(reader, names)
        gauges += _shared_pool_gauges(reader, {each: name for each, name in names.items() if each not in lost})
        if states := [({"destination": each.name, "state": each.state}, 1) for each in all_states(reader)]:
            gauges.append(Gauge("destination_state", "1 for each destination; its label has the state.", states))
    return gauges


def _shared_pool_gauges(reader: Reader, heard: dict[str, str]) -> list[Gauge]:
    """``heard`` has the names of the nodes that respond. A pool that none of them reaches has no space or health."""
    pools = [({"pool": pool.name}, pool) for pool in shared_pools(reader)]
    if not pools:
        return []
    reaching = {pool.id: heard.keys() & shared.reaching_nodes(reader, pool.id) for _, pool in pools}
    seen = [(labels, pool) for labels, pool in pools if reaching[pool.id]]
    reached = [
        (labels | {"node": name}, int(node in reaching[pool.id]))
        for labels, pool in pools
        for node, name in heard.items()
    ]
    capacity = [(labels, pool.capacity_bytes) for labels, pool in seen]
    free = [(labels, pool.free_bytes) for labels, pool in seen]
    health = [(labels | {"health": "error" if pool.is_full else pool.health}, 1) for labels, pool in seen]
    proved = [(labels, int(shared.fence_obstacle(reader, pool.id) is None)) for labels, pool in pools]
    waiting = [(labels, len(shared.waiting_vms(reader, pool))) for labels, pool in pools]
    return [
        Gauge("shared_pool_reachable", "1 if the node reaches the shared pool.", reached),
        Gauge("shared_pool_capacity_bytes", "Size of the pool.", capacity),
        Gauge("shared_pool_free_bytes", "Free space of the pool.", free),
        Gauge("shared_pool_health", "1 for each pool; its label has what the storage reports.", health),
        Gauge("shared_pool_fence_proved", "1 if the pool is claimed, and has passed its last fencing test.", proved),
        Gauge("shared_pool_waiting_vms", "Number of guests whose disks in the pool do not answer.", waiting),
    ]


def _alert_gauges(reader: Reader, node_names: dict[str, str]) -> list[Gauge]:
    alerts = active_alerts(reader, reader.log_time_ms)
    each = [
        (
            {
                "id": alert.id,
                "rule": alert.rule,
                "severity": alert.severity,
                "resource": alert.resource,
                "name": alert.object_name,
                "node": node_names.get(alert.node, ""),
                "silenced": "true" if alert.silenced_until_ms else "false",
                "acknowledged": "true" if alert.acknowledged_ms else "false",
            },
            1,
        )
        for alert in alerts
    ]
    counts: list[tuple[dict[str, str], int]] = [
        ({"severity": severity}, sum(alert.severity == severity and not alert.silenced_until_ms for alert in alerts))
        for severity in SEVERITIES
    ]
    return [
        Gauge("alert", "1 for each active alert.", each),
        Gauge("alerts", "Number of active alerts that are not silenced.", counts),
    ]
