"""Keeps count of the probes that each node has left unanswered. Pure."""

from __future__ import annotations

from collections.abc import Collection, Set
from typing import Final

import msgspec

INTERVAL_MS: Final = 100
# The time between two probes, by the silence up to which it applies. Many probes at first, so that lost packets do not
# look like a failure; few in the end, since each one stays in the table of connections for two minutes.
_INTERVALS_MS: Final = ((0, INTERVAL_MS), (1000, 20), (30_000, INTERVAL_MS))
_LAST_INTERVAL_MS: Final = 1000
_EARLY_MS: Final = 10  # a round may begin this much before a probe is due
_VOTER_SILENCE_MS: Final = 200  # after this a voter no longer counts as answering
_MIN_GAP_MS: Final = 400


class Silence(msgspec.Struct):
    """What the probes say about one node.

    ``length_ms`` grows with each probe that gets no answer, and not with the time: a pause of this node accuses nobody.
    ``counts``: the node answered before, had protected VMs when it stopped, and nothing suggests another cause.
    """

    has_answered: bool = False
    length_ms: int = 0
    began_ms: int = 0
    counts: bool = False
    probed_ms: int | None = None
    is_waiting: bool = False

    @property
    def interval_ms(self) -> int:
        """The time from one probe to the next."""
        if self.length_ms and not self.has_answered:
            return INTERVAL_MS if self.length_ms < _LAST_INTERVAL_MS else _LAST_INTERVAL_MS
        return next((ms for until_ms, ms in _INTERVALS_MS if self.length_ms <= until_ms), _LAST_INTERVAL_MS)


class Silences:
    """The silence of each node that ``own_node`` probes."""

    def __init__(self, own_node: str) -> None:
        self._own_node = own_node
        self.by_node: dict[str, Silence] = {}

    def watch(self, nodes: Set[str]) -> None:
        """Begin to count for these nodes, and forget all others."""
        if nodes != self.by_node.keys():
            self.by_node = {node: self.by_node.get(node) or Silence() for node in sorted(nodes)}

    def on_answer(self, node: str) -> int:
        """End the silence of a node. Returns the ms since its answer before, if that was a gap to learn from, or 0."""
        silence = self.by_node.get(node)
        if silence is None:
            return 0
        gap_ms = silence.length_ms + INTERVAL_MS if silence.counts else 0
        silence.has_answered, silence.is_waiting, silence.counts, silence.length_ms = True, False, False, 0
        return gap_ms if gap_ms > _MIN_GAP_MS else 0

    def take_due(self, now_ms: int, hosts: Collection[str]) -> list[str]:
        """Return the nodes that get their next probe now. The last one counts as lost if it has had no answer.

        ``hosts`` are the nodes whose protected VMs this one would take over.
        """
        due = []
        for node, silence in self.by_node.items():
            interval_ms = silence.interval_ms
            if silence.probed_ms is not None and now_ms - silence.probed_ms < interval_ms - _EARLY_MS:
                continue
            if silence.is_waiting and silence.probed_ms is not None:
                if not silence.length_ms:
                    silence.began_ms, silence.counts = silence.probed_ms, silence.has_answered and node in hosts
                silence.length_ms += min(now_ms - silence.probed_ms, 2 * interval_ms)
            silence.probed_ms, silence.is_waiting = now_ms, False
            due.append(node)
        return due

    def on_sent(self, node: str) -> None:
        """A probe to a node has left this host."""
        self.by_node[node].is_waiting = True

    def check_majority(self, voters: Collection[str]) -> None:
        """Let no present silence count if no majority of the voters answers: this node or the network may have failed.

        That lasts until the silent node answers, since nodes return from a failure of the network one after the other.
        """
        answering = [
            node
            for node, silence in self.by_node.items()
            if node in voters and silence.has_answered and silence.length_ms < _VOTER_SILENCE_MS
        ]
        if 2 * (len(answering) + (self._own_node in voters)) <= len(voters):
            for silence in self.by_node.values():
                silence.counts = False

    def pause_ms(self) -> int:
        """Return the time until the next probes."""
        return min([INTERVAL_MS, *(silence.interval_ms for silence in self.by_node.values())])
