"""Commands for a certificate that the cluster orders and renews itself, by ACME (RFC 8555).

The leader orders it. Each order has a number, the index of its log entry: reports of an older order are refused, so two
nodes that both believe to lead do no harm. The certificate of the tenant portal is ordered by the same commands,
with an account of its own.
"""

from __future__ import annotations

from typing import Annotated, Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.action import Command, action
from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.errors import Conflict, PreconditionFailed
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.center import certificates
from girginosvm.features.access.center.certificates import Holder
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.state.tx import Tx

LETS_ENCRYPT: Final = "https://acme-v02.api.letsencrypt.org/directory"
# Let's Encrypt allows five failed verifications of a name in an hour.
_FIRST_RETRY_S: Final = 300.0
_MAX_RETRY_S: Final = 86_400.0

OrderNumber = Annotated[int, field("Number of the order.", ge=1)]


class AcmeRequest(Command, frozen=True, kw_only=True):
    """The fields of a request for a certificate. Its preflight check replaces it by the command with the account."""

    email: Annotated[
        str,
        field(
            "E-mail address for messages from the CA. Default: the address that is already set, if any.", max_length=254
        ),
    ] = ""
    directory: Annotated[
        str,
        field(
            "URL of the CA's ACME directory. Default: the URL that is already set, or else Let's Encrypt.",
            pattern=r"^(https://[^\s/]+(/[!-~]*)?)?$",
            pattern_help="an https URL",
            max_length=500,
        ),
    ] = ""
    agree_tos: Annotated[bool, field("Accept the terms of service of the CA.")] = False
    eab_kid: Annotated[str, field("ID of the external account binding, for CAs that require one.", max_length=500)] = ""
    eab_hmac_key: Annotated[
        str, field("Key of the external account binding.", max_length=500, secret="seal", sensitive=True)
    ] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        raise Conflict("not-looked-up", phrase("the CA was not asked for its terms before the command was proposed"))


@action(
    "POST /v1/center/certificate/acme",
    cli="center certificate acme",
    permission="center.certificate",
    summary="Order a certificate for the centers by ACME, and renew it in time",
    audit="order a certificate for the centers",
    response=dict[str, str],
    status=202,
    levels=(2,),
    examples=("girginosvm cluster certificate set --acme --email ops@example.net --agree-tos",),
)
class OrderCertificate(AcmeRequest, frozen=True, kw_only=True):
    """The certificate is for the names in the public URLs of the centers. The CA opens http://NAME on port 80 to verify
    them, so that port has to be open from outside; the centers answer there only during an order. Without options, the
    last order is repeated."""


class AccountCommand(Command, frozen=True, kw_only=True):
    """The fields of a command that stores an account."""

    email: Annotated[str, field("E-mail address for messages of the CA.", max_length=254)]
    directory: Annotated[str, field("URL of the CA's directory.", max_length=500)]
    key: Annotated[
        str, field("Private key of the account, PEM. It is stored encrypted.", max_length=4096, secret="seal")
    ]

    def store(self, tx: Tx, holder: Holder, names: list[str]) -> dict[str, str]:
        """Replace the account of a holder, and start the operation of its first order."""
        _forget_order(tx, holder)
        former = certificates.get_account(tx, holder)
        account = certificates.AcmeAccount(
            created_index=tx.index,
            email=self.email,
            directory=self.directory,
            sealed_key=self.key,
            order_number=0,
            order_node="",
            failures=0,
            retry_at_ms=0,
            problem_code="",
            problem="",
            at_ms=tx.log_time_ms,
            certificate_index=former.certificate_index if former else 0,
        )
        _store_account(tx, holder, account)
        kind = "center.certificate.acme" if holder == "center" else "portal.certificate.acme"
        tx.event(kind, holder, "", event_text(kind, names=", ".join(names), directory=self.directory))
        operation = operations.start(
            tx,
            kind="center.certificate" if holder == "center" else "portal.certificate",
            resource=holder,
            subject_id=_operation_subject(holder),
            name=", ".join(names)[:200],
            node="",
            generation=tx.index,
        )
        return {"names": ", ".join(names), "directory": self.directory, "operation": operation}


@action(
    "POST /v1/center/certificate/acme/account",
    permission="center.report",
    summary="Store the account for orders by ACME",
    audit="order a certificate of {directory} for the centers",
    response=dict[str, str],
    status=202,
    levels=(2,),
)
class StoreAcmeAccount(AccountCommand, frozen=True, kw_only=True):
    """Sent by the node that got the request. The leader then orders the certificate at once."""

    def apply(self, tx: Tx) -> dict[str, str]:
        return self.store(tx, "center", certificates.require_dns_names(tx))


@action(
    "POST /v1/center/certificate/acme/order",
    permission="center.report",
    summary="Start an order by ACME",
    audit="node {node} orders a certificate",
    response=dict[str, int],
    levels=(2, 4),
)
class StartAcmeOrder(Command, frozen=True, kw_only=True):
    """Sent by the leader before it connects to the CA. Even if this node fails, no other order starts until the time of
    the next attempt."""

    node: Annotated[str, field("Member ID of the node.", max_length=64)]
    previous: Annotated[int, field("Number of the last order that this node knows; 0: none.", ge=0)] = 0
    holder: Annotated[Holder, field("Whose certificate is ordered.", since=2)] = "center"

    def apply(self, tx: Tx) -> dict[str, int]:
        nodes.require_own_node(tx, self.node)
        account = certificates.get_account(tx, self.holder)
        if account is None or account.order_number != self.previous or tx.log_time_ms < account.retry_at_ms:
            raise PreconditionFailed("acme-order-passed", phrase("no certificate is to be ordered now"))
        tx.execute("DELETE FROM center_challenge")
        tx.execute("DELETE FROM center_challenge_found")
        retry_ms = 1000 * retry_delay_s(account.failures + 1, first_s=_FIRST_RETRY_S, max_s=_MAX_RETRY_S)
        started = replace(
            account,
            order_number=tx.index,
            order_node=self.node,
            failures=account.failures + 1,
            retry_at_ms=tx.log_time_ms + round(retry_ms),
        )
        _store_account(tx, self.holder, started)
        return {"order": tx.index}


class ChallengeAnswer(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What a center answers to the CA."""

    token: Annotated[str, field("Last part of the URL.", max_length=200)]
    answer: Annotated[str, field("The body.", max_length=500)]


@action(
    "POST /v1/center/certificate/acme/challenges",
    permission="center.report",
    summary="Publish the challenges of an order by ACME on all centers",
    audit="publish the challenges of order {order}",
    response=dict[str, int],
    levels=(2,),
)
class PublishChallenges(Command, frozen=True, kw_only=True):
    """Every center answers them, because the DNS name may lead to any of them."""

    order: OrderNumber
    challenges: Annotated[tuple[ChallengeAnswer, ...], field("The challenges.", max_length=100)]

    def apply(self, tx: Tx) -> dict[str, int]:
        _require_order(tx, self.order)
        for challenge in self.challenges:
            tx.execute("DELETE FROM center_challenge WHERE token = ?", (challenge.token,))
            tx.insert("center_challenge", token=challenge.token, answer=challenge.answer, order_number=self.order)
        return {"order": self.order}


@action(
    "POST /v1/center/certificate/acme/port",
    permission="center.report",
    summary="Report whether a center answers the challenges of an order by ACME",
    audit="report the challenge port of node {node}",
    response=dict[str, int],
    levels=(2,),
)
class ReportChallengePort(Command, frozen=True, kw_only=True):
    """Each center reports this for itself. The order continues when all of them have."""

    node: Annotated[str, field("Member ID of the node.", max_length=64)]
    order: OrderNumber
    problem: Annotated[str, field("Why it cannot listen.", max_length=500)] = ""

    def apply(self, tx: Tx) -> dict[str, int]:
        nodes.require_own_node(tx, self.node)
        _require_order(tx, self.order)
        tx.execute("DELETE FROM center_challenge_found WHERE node = ?", (self.node,))
        tx.insert("center_challenge_found", node=self.node, order_number=self.order, problem=self.problem)
        return {"order": self.order}


@action(
    "POST /v1/center/certificate/acme/failure",
    permission="center.report",
    summary="Report that an order by ACME has failed",
    audit="report that order {order} failed",
    response=dict[str, int],
    levels=(2,),
)
class ReportAcmeFailure(Command, frozen=True, kw_only=True):
    """The order is repeated after a pause, which grows with each failure."""

    order: OrderNumber
    code: Annotated[str, field("Error code.", max_length=64)]
    problem: Annotated[str, field("Description of the error.", max_length=1000)]
    retry_after_s: Annotated[int, field("How long the CA wants no new order.", ge=0, le=90 * 86_400)] = 0

    def apply(self, tx: Tx) -> dict[str, int]:
        holder, account = _require_order(tx, self.order)
        _forget_order(tx, holder)
        failed = replace(
            account,
            order_number=0,
            order_node="",
            problem_code=self.code,
            problem=self.problem,
            at_ms=tx.log_time_ms,
            retry_at_ms=max(account.retry_at_ms, tx.log_time_ms + 1000 * self.retry_after_s),
        )
        _store_account(tx, holder, failed)
        operations.finish(tx, _operation_subject(holder), tx.index, code=self.code, problem=self.problem)
        if (account.problem_code, account.problem) != (self.code, self.problem):
            kind = "center.certificate.failed" if holder == "center" else "portal.certificate.failed"
            tx.event(kind, holder, "", event_text(kind, why=self.problem))
        return {"order": self.order}


def _delete_account(tx: Tx, holder: Holder) -> bool:
    if holder == "portal":
        return bool(tx.execute("DELETE FROM portal_acme WHERE one = ?", (1,)))
    return bool(tx.execute("DELETE FROM center_acme WHERE one = ?", (1,)))


def _store_account(tx: Tx, holder: Holder, account: certificates.AcmeAccount) -> None:
    row = msgspec.structs.asdict(account)
    _delete_account(tx, holder)
    if holder == "portal":
        tx.insert("portal_acme", one=1, **row)
    else:
        del row["certificate_index"]
        tx.insert("center_acme", one=1, **row)


def _operation_subject(holder: Holder) -> str:
    return f"{holder}-certificate"


def _require_order(
    tx: Tx, order: int, holders: tuple[Holder, ...] = certificates.HOLDERS
) -> tuple[Holder, certificates.AcmeAccount]:
    """Return holder and account of an order. Raises PreconditionFailed ``acme-order-passed`` if it has ended."""
    for holder in holders:
        account = certificates.get_account(tx, holder)
        if account is not None and account.order_number == order:
            return holder, account
    raise PreconditionFailed("acme-order-passed", phrase("order {order} was replaced or cancelled", order=order))


def _forget_order(tx: Tx, holder: Holder) -> None:
    """Delete the challenges, except for those of an order that runs for the other holder."""
    other = certificates.get_account(tx, "portal" if holder == "center" else "center")
    kept = other.order_number if other else 0
    tx.execute("DELETE FROM center_challenge WHERE order_number <> ?", (kept,))
    tx.execute("DELETE FROM center_challenge_found WHERE order_number <> ?", (kept,))


def end_order(tx: Tx, order: int, holder: Holder = "center") -> None:
    """End an order whose certificate has arrived."""
    _, account = _require_order(tx, order, (holder,))
    _forget_order(tx, holder)
    idle = replace(account, order_number=0, order_node="", failures=0, retry_at_ms=0, problem_code="", problem="")
    _store_account(tx, holder, replace(idle, at_ms=tx.log_time_ms, certificate_index=tx.index))
    operations.finish(tx, _operation_subject(holder), tx.index)


def cancel_orders(tx: Tx, holder: Holder = "center") -> bool:
    """Order no more certificates for a holder. Returns whether it had an account."""
    _forget_order(tx, holder)
    was_ordering = _delete_account(tx, holder)
    problem = "the certificate was removed, or replaced by one from a file"
    operations.finish(tx, _operation_subject(holder), tx.index, code="acme-order-passed", problem=problem)
    return was_ordering
