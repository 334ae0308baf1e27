"""The request for a test e-mail, which the agent sends itself."""

from __future__ import annotations

from typing import Annotated, ClassVar

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import field
from girginosvm.features.tenants.mail.records import Language
from girginosvm.features.tenants.mail.responses import SentTestMail


@action(
    "POST /v1/mail/test",
    cli="portal mail test",
    permission="mail.change",
    summary="Send a test e-mail as customers would get it",
    response=SentTestMail,
    examples=("girginosvm portal mail test --to you@example.net",),
)
class SendTestMail(AgentRequest, frozen=True, kw_only=True):
    """The test works even while e-mail to customers is off. This node sends the e-mail; `alert channel test` tries the
    server from each node that can become the leader.
    """

    idempotent: ClassVar[bool] = True  # a repetition sends another test, but logs no second event

    to: Annotated[str, field("Address of the recipient.", max_length=254)]
    language: Annotated[
        Language | None, field("Language; default: the language that is set with `portal set --mail`.")
    ] = None
