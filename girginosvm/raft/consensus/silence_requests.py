"""Asks the leader for how long it has had no message from a member: a second opinion before a fast failover."""

from __future__ import annotations

from collections.abc import Callable, Set
from typing import Final

import msgspec

from girginosvm.raft.consensus.core import RaftCore
from girginosvm.raft.messages import Outgoing, SilenceRequest, SilenceResponse

TIMEOUT_MS: Final = 500
SilenceCallback = Callable[[int], None]


class _Question(msgspec.Struct):
    member: str
    callback: SilenceCallback
    deadline_ms: int
    sent_to: tuple[str, int] = ("", 0)  # leader and term


class SilenceRequests:
    """The open questions of this node, and as leader those of others. A question without an answer ends with 0.

    `boot_id` is part of the nonces, so an answer to an earlier process of this node is not taken for a current one.
    """

    def __init__(self, member: str, boot_id: int) -> None:
        self._member = member
        self._questions: dict[int, _Question] = {}
        self._requests: list[tuple[str, SilenceRequest]] = []
        self._last_nonce = boot_id << 32

    def add(self, member: str, callback: SilenceCallback, now_ms: int) -> None:
        """Add a question of this node."""
        self._last_nonce += 1
        self._questions[self._last_nonce] = _Question(member, callback, now_ms + TIMEOUT_MS)

    def on_request(self, peer: str, request: SilenceRequest) -> None:
        """A peer asks. It is answered by `tick`, when all messages that have arrived are counted."""
        self._requests.append((peer, request))

    def on_response(self, response: SilenceResponse) -> None:
        """The leader has answered."""
        if question := self._questions.pop(response.nonce, None):
            question.callback(response.silent_ms)

    def tick(self, core: RaftCore, connected: Set[str], now_ms: int, silent_ms: Callable[[str], int]) -> list[Outgoing]:
        """Return the answers of a leader, or the questions that the present leader has not got yet."""
        requests, self._requests = self._requests, []
        outgoing: list[Outgoing] = []

        def answer(member: str) -> int:
            return 0 if member == self._member else silent_ms(member)

        if core.is_leader:
            outgoing += [(peer, SilenceResponse(request.nonce, answer(request.member))) for peer, request in requests]
        for nonce, question in list(self._questions.items()):
            if core.is_leader or now_ms >= question.deadline_ms:
                del self._questions[nonce]
                question.callback(answer(question.member) if core.is_leader else 0)
            elif core.leader in connected and question.sent_to != (core.leader, core.term):
                question.sent_to = (core.leader, core.term)
                outgoing.append((core.leader, SilenceRequest(nonce, question.member)))
        return outgoing

    def end_all(self) -> None:
        """The node stops: no question gets an answer."""
        questions, self._questions = self._questions, {}
        for question in questions.values():
            question.callback(0)
