"""The report of `cluster recover`: possible data loss, lost centers, and the operator's confirmation."""

from __future__ import annotations

from types import SimpleNamespace

import msgspec
import pytest

from girginosvm.core.errors import SafetyCheckFailed
from girginosvm.daemon.cluster import recover
from girginosvm.features.access.center.service import CenterRow
from girginosvm.features.administration.cluster.commands import RecoverCluster
from girginosvm.features.administration.cluster.responses import Recovery
from girginosvm.raft.consensus.recovery import RecoveryPlan, recovery_view
from tests.support.cluster_status import ISOLATED

VIEW = recovery_view(ISOLATED)
CENTERS = (
    CenterRow("id-n1", "0.0.0.0:1997", "https://one.example.net"),
    CenterRow("id-n2", "0.0.0.0:1997", "https://two.example.net"),
)
NAMES = {"id-n1": "n1", "id-n2": "n2"}
REPORT = Recovery(
    node="n1",
    cluster="c1",
    done=False,
    possible=True,
    reason="",
    hint="",
    voters=[],
    last_entry="",
    gone=["n2"],
    rejoin=[],
    may_be_lost=[],
    machines_there=[],
    centers=[],
    sentence=recover.confirmation_sentence(["n2"]),
    command="girginosvm cluster recover --lost-node n2",
)


def test_data_loss_notes_depend_on_the_number_of_lost_voters() -> None:
    (note,) = recover.data_loss_notes(VIEW, RecoveryPlan(("id-n2",), (), no_data_lost=True), unapplied=0)
    assert note.startswith("no completed change")
    notes = recover.data_loss_notes(VIEW, RecoveryPlan(("id-n2", "id-n3"), (), no_data_lost=False), unapplied=3)
    assert notes[0].startswith("the latest changes")
    assert "its last 3 entries" in notes[1]


def test_center_notes_offer_this_node_only_if_it_is_no_center() -> None:
    (note,) = recover.center_notes(CENTERS, NAMES, "id-n1")
    assert note == "n2 serves https://two.example.net again after it has joined again"
    (note,) = recover.center_notes(CENTERS[1:], NAMES, "id-n1")
    assert note.endswith("girginosvm cluster center promote --bind 0.0.0.0:1997 --public-url https://two.example.net")


@pytest.mark.parametrize(
    ("command", "proof"),
    [
        (RecoverCluster(proof=" its host has burnt "), "its host has burnt"),
        (RecoverCluster(i_am_sure=REPORT.sentence), REPORT.sentence),
        (RecoverCluster(proof="burnt", i_am_sure=REPORT.sentence), f"burnt; {REPORT.sentence}"),
    ],
)
def test_proof_is_a_text_or_the_exact_sentence(command: RecoverCluster, proof: str) -> None:
    assert recover._check_proof(command, REPORT) == proof


@pytest.mark.parametrize("command", [RecoverCluster(proof="burnt"), RecoverCluster(i_am_sure="I know that")])
def test_short_proof_or_other_sentence_is_refused(command: RecoverCluster) -> None:
    with pytest.raises(SafetyCheckFailed) as refused:
        recover._check_proof(command, REPORT)
    assert refused.value.code == "proof-missing"


async def test_entry_that_this_node_sends_while_it_asks_the_others_is_not_newer_than_its_log() -> None:
    statuses = [msgspec.structs.replace(ISOLATED, latest_members=ISOLATED.members)]

    async def status():
        return statuses[-1]

    async def query_database(_):
        return (), {}, ()

    async def probe_peer(*_):
        statuses.append(msgspec.structs.replace(statuses[0], last_index=ISOLATED.last_index + 1))
        return recover._PeerState(is_reachable=True, last_entry=recovery_view(statuses[-1]).last_entry)

    service = recover.RecoveryService(
        client=SimpleNamespace(status=status),
        query_database=query_database,
        membership=SimpleNamespace(removed=False),
        **dict.fromkeys(("peers", "clock", "log", "log_clock")),
    )
    service._probe_peer = probe_peer
    facts = await service._collect_facts(None)
    assert set(facts.last_entries.values()) == {facts.view.last_entry}
