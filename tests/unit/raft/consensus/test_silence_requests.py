"""The question to the leader for how long a member has been silent."""

from __future__ import annotations

from girginosvm.raft import messages
from girginosvm.raft.consensus.silence_requests import TIMEOUT_MS
from girginosvm.raft.messages import AppendResponse, SilenceRequest, SilenceResponse
from girginosvm.raft.transport.network import MessageReceived
from tests.support.memory_state_machine import FakeClock
from tests.support.node_harness import NodeHarness


def ask(harness: NodeHarness, member: str) -> list[int]:
    answers: list[int] = []
    harness.node.ask_silence(member, answers.append)
    harness.step()
    return answers


def test_leader_answers_with_the_time_since_the_last_message(clock: FakeClock) -> None:
    harness = NodeHarness(clock=clock)
    term = harness.lead()
    harness.receive("n3", term, AppendResponse(1, True, False))
    clock.mono += 300
    harness.receive("n2", term, SilenceRequest(7, "n3"))
    assert harness.take_sent(SilenceResponse) == [("n2", SilenceResponse(7, 300))]
    assert [ask(harness, member) for member in ("n1", "n2", "n3")] == [[0], [0], [300]]


def test_leader_that_was_paused_counts_the_messages_behind_the_request(clock: FakeClock) -> None:
    harness = NodeHarness(clock=clock)
    term = harness.lead()
    clock.mono += 300
    waiting = (("n2", SilenceRequest(7, "n3")), ("n3", AppendResponse(1, True, False)))
    harness.step(*(MessageReceived(peer, messages.encode(term, body)) for peer, body in waiting))
    assert harness.take_sent(SilenceResponse) == [("n2", SilenceResponse(7, 0))]


def test_new_leader_knows_the_silence_of_its_predecessor_only(clock: FakeClock) -> None:
    """The other members had no reason to send it anything."""
    harness = NodeHarness(clock=clock, voters=("n1", "n2", "n3", "n4", "n5"))
    harness.receive("n5", 0, messages.PreVoteResponse(1))
    harness.receive_append(1, 0, 0, peer="n4")
    clock.mono += 600
    harness.lead("n2", "n3")
    assert [ask(harness, member) for member in ("n4", "n5")] == [[600], [0]]


def test_question_goes_to_each_new_leader_and_only_its_answer_counts() -> None:
    harness = NodeHarness()
    harness.receive_append(1, 0, 0, peer="n2")
    answers = ask(harness, "n2")
    harness.receive_append(2, 0, 0, peer="n3")
    (first, _), (second, request) = harness.take_sent(SilenceRequest)
    assert (first, second) == ("n2", "n3")
    harness.receive("n2", 2, SilenceResponse(request.nonce, 1))
    harness.receive("n3", 2, SilenceResponse(request.nonce, 900))
    assert answers == [900]


def test_leader_of_an_older_release_ignores_the_question_which_means_no_silence(clock: FakeClock) -> None:
    harness = NodeHarness(clock=clock)
    harness.receive_append(1, 0, 0)
    answers = ask(harness, "n3")
    clock.mono += TIMEOUT_MS
    harness.receive_append(1, 0, 0)
    assert answers == [0]
    assert len(harness.take_sent(SilenceRequest)) == 1


def test_follower_does_not_answer() -> None:
    harness = NodeHarness()
    harness.receive_append(1, 0, 0)
    harness.receive("n3", 1, SilenceRequest(7, "n2"))
    assert harness.take_sent(SilenceResponse) == []


def test_node_that_stops_ends_its_questions() -> None:
    harness = NodeHarness()
    answers = ask(harness, "n3")
    harness.node.stop("a test", error=False)
    assert answers + ask(harness, "n3") == [0, 0]
