"""The real fast rule in the simulated cluster, over a model of the probes and of the leader's answer."""

from __future__ import annotations

import asyncio
import itertools
from functools import partial

from girginosvm.features.replication.liveness.monitor import silent_nodes
from girginosvm.features.replication.liveness.reconciler import LivenessReconciler
from tests.support.member_records import THIRD

_ELECTION_S = 0.5


class ProbeNetwork:
    """A kernel answers while its host is on, and its link is not among the cluster's cuts.

    A cut of a node's id is one of its link to the witness; the cut ``drbd`` together with ``lease`` separates the two
    other nodes. ``losses`` says for each probe between these two whether it, or its answer, is lost. ``firewall`` is
    what happens to all of them: ``drop``, or ``answer``.
    """

    def __init__(self, cluster):
        self.cluster, self.losses, self.firewall = cluster, itertools.repeat(False), ""
        self.accused = set()
        self._contact_s = {}

    def answers(self, sender, receiver):
        cluster = self.cluster
        if receiver == THIRD:
            return cluster.witness_is_on and not cluster.is_cut(sender.id)
        if self.firewall:
            return self.firewall == "answer"
        is_separated = cluster.is_cut("drbd") and cluster.is_cut("lease")
        return cluster.other(sender).is_on and not is_separated and not next(self.losses)

    def observe(self):
        """Note what the leader hears, and whom the nodes accuse. Called with each round of probes."""
        for node in self.cluster.nodes:
            if self.cluster.reaches_leader(node):
                self._contact_s[node.id] = self.cluster.now_s
            self.accused |= silent_nodes(node.context).keys() if node.context else set()

    async def silence_at_leader_ms(self, asking, node):
        if not self.cluster.reaches_leader(asking):
            await asyncio.sleep(_ELECTION_S)
            return 0
        await asyncio.sleep(0.002)
        self.observe()
        return int((self.cluster.now_s - self._contact_s.get(node, 0)) * 1000)


class _Probes:
    def __init__(self, network, node):
        self._network, self._node, self._answered = network, node, set()

    def send(self, node, paths):
        if self._network.answers(self._node, node):
            self._answered.add(node)
        return True

    def take_answers(self):
        self._network.observe()
        answered, self._answered = self._answered, set()
        return answered

    def close(self):
        pass


def create_liveness_reconciler(context):
    """For ``RECONCILERS``. The cluster gets the attribute ``probes``, a ``ProbeNetwork``."""
    node = context.clock
    if not hasattr(node.cluster, "probes"):
        node.cluster.probes = ProbeNetwork(node.cluster)
    context.open_probes = partial(_Probes, node.cluster.probes, node)
    context.silence_at_leader_ms = partial(node.cluster.probes.silence_at_leader_ms, node)
    return LivenessReconciler(context)
