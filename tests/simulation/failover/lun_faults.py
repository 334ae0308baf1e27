"""What can go wrong with a LUN, beyond the faults of all shared pools. Each fault takes a node."""

from __future__ import annotations

from girginosvm.features.replication.lun_access.fence_commands import FenceNode
from tests.simulation.failover.test_shared_sequences import faults as faults_of_shared_pools
from tests.simulation.failover.test_shared_sequences import send

_OF_CEPH = ("monitors-down", "guest-connection-dead", "hours-pass")
WIDEST_GAPS = ("fenced-by-hand", "hangs-and-is-fenced", "stalled-calls", "late-commands", "all-paths", "false-alarm")
_CALLS = (
    *("register", "wait_for_commands", "read_notes", "close_gate", "open_gate", "deactivate", "activate"),
    *("preempt", "reset", "read_reservation", "create_volume", "fill", "finish_volume", "remove_volume"),
    *("absorb_volume", "extend_volume"),
)


def _link(node):
    return node.shared_pools.lun


def _lose_array_power(node):
    with _link(node).edit() as lun:
        lun.is_down = True
        lun.lose_power()


def _stall_calls(node):
    """Let single tasks of an agent hang right before their next call, while its other tasks work."""
    random = node.cluster.random
    names = (*(f"luns.{name}" for name in _CALLS), "domains.start", "domains.power_off")
    node.state.stalls |= {name: random.choice((2, 8, 40)) for name in random.sample(names, 5)}


def _delay_commands(node):
    random = node.cluster.random
    kinds = random.sample(("register", "preempt", "reset", "metadata", "fill", "note", "open", "close"), 4)
    _link(node).change_host(late_s={kind: random.choice((2, 8, 40)) for kind in kinds})


def _hang_and_be_fenced(node):
    node.agent_hangs = True
    send(node.cluster, FenceNode(pool=node.cluster.pool, node=node.id))
    for other in node.cluster.nodes:
        if other is not node:
            other.accuse(node)


def faults(cluster, vm):
    """Return the faults by name. An array that forgets its reservation is not among them: that breaks the promise."""
    random = cluster.random
    return {
        **{name: fault for name, fault in faults_of_shared_pools(cluster, vm).items() if name not in _OF_CEPH},
        "one-path": lambda node: _link(node).cut_paths(random.choice((0, 1))),
        "all-paths": lambda node: _link(node).cut_paths(0, 1),
        "new-login": lambda node: _link(node).log_in_again(random.choice((0, 1))),
        "array-power": _lose_array_power,
        "lun-full": lambda node: _link(node).change(is_full=True),
        "fenced-by-hand": lambda node: send(cluster, FenceNode(pool=cluster.pool, node=node.id)),
        "hangs-and-is-fenced": _hang_and_be_fenced,
        "stalled-calls": _stall_calls,
        "late-commands": _delay_commands,
    }
