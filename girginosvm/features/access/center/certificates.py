"""Loads the certificate of the centers, and decides which hosts it covers and when a new one is ordered."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Sequence
from typing import Final, Literal

import msgspec

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.center.service import host_of
from girginosvm.features.cluster.membership import service as members
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record, to_record
from girginosvm.state.tx import Tx

# Whose certificate is ordered. Each has an account of its own, in the table ``center_acme`` or ``portal_acme``.
Holder = Literal["center", "portal"]
HOLDERS: Final[tuple[Holder, ...]] = ("center", "portal")
_DAY_MS: Final = 86_400_000
_REMINDER_MS: Final = 21 * _DAY_MS


class CenterCertificate(Record, frozen=True, kw_only=True):
    """The certificate of the centers. ``created_index`` is different for each one."""

    created_index: int
    source: str
    chain: str
    sealed_key: str
    names: tuple[str, ...]
    issuer: str
    fingerprint: str
    valid_from_ms: int
    valid_until_ms: int
    warning: str
    reminded: int
    at_ms: int

    def ends_soon(self, now_ms: int) -> bool:
        """Return whether users should act: 21 days before its end, or later if it is valid for a short time only.

        By then, a certificate that the cluster renews itself has been due for long.
        """
        part_ms = (self.valid_until_ms - self.valid_from_ms) // (6 if self.source == "acme" else 3)
        return self.valid_until_ms - now_ms <= min(_REMINDER_MS, part_ms)

    @property
    def renewal_ms(self) -> int:
        """The time at which the cluster renews the certificate: after two thirds of its validity."""
        return self.valid_until_ms - (self.valid_until_ms - self.valid_from_ms) // 3


def get_certificate(reader: Reader | Tx) -> CenterCertificate | None:
    """Return the certificate of the centers; None if they use those of the cluster's CA."""
    row = reader.one("SELECT * FROM center_certificate")
    return None if row is None else to_record(CenterCertificate, row | {"names": row["names"].split(" ")})


class AcmeAccount(Record, frozen=True, kw_only=True):
    """The account for orders by ACME, and the state of the last order.

    ``order_number`` is 0 if no order runs. ``retry_at_ms`` is the log time before which there is no new one. Only the
    portal's account has ``certificate_index``: the log entry that has stored its last certificate, or 0.
    """

    created_index: int
    email: str
    directory: str
    sealed_key: str
    order_number: int
    order_node: str
    failures: int
    retry_at_ms: int
    problem_code: str
    problem: str
    at_ms: int
    certificate_index: int = 0


def get_account(reader: Reader | Tx, holder: Holder = "center") -> AcmeAccount | None:
    """Return the account for orders by ACME; None if the cluster orders no certificates."""
    return reader.load_one(AcmeAccount, f"SELECT * FROM {holder}_acme")


def holder_of(reader: Reader | Tx, order: int) -> Holder | None:
    """Return whose certificate the order with this number is for; None if it has ended or was replaced."""
    accounts = ((holder, get_account(reader, holder)) for holder in HOLDERS)
    return next((holder for holder, account in accounts if account and account.order_number == order), None)


class OrderPlan(msgspec.Struct, frozen=True, kw_only=True):
    """What decides when the next certificate is ordered.

    ``key_is_known`` is true if a removed node knows the private key of the present certificate.
    """

    account: AcmeAccount
    certificate: CenterCertificate | None
    names: tuple[str, ...]
    key_is_known: bool
    holder: Holder = "center"

    @property
    def due_ms(self) -> int:
        """The log time at which the next certificate is to be ordered, or 0 if that is at once."""
        certificate, due_ms = self.certificate, 0
        is_current = (
            certificate is not None
            and certificate.source == "acme"
            and certificate.created_index > self.account.created_index
            and not self.key_is_known
            and not uncovered_hosts(self.names, certificate.names)
        )
        if certificate is not None and is_current:
            due_ms = certificate.renewal_ms
        return max(due_ms, self.account.retry_at_ms)


def get_order_plan(reader: Reader) -> OrderPlan | None:
    """Return the plan for orders by ACME; None if there is no account, or no center with a DNS name."""
    return plan_orders(reader, "center", dns_names(reader), get_certificate(reader))


def plan_orders(
    reader: Reader, holder: Holder, names: list[str], certificate: CenterCertificate | None
) -> OrderPlan | None:
    """Return the plan for the orders of a holder that has this certificate; None without an account or a name."""
    account = get_account(reader, holder)
    if account is None or not names:
        return None
    # Before the cluster key is replaced, a removed node could read the new key as well.
    key_is_known = (
        certificate is not None
        and bool(members.removed_since(reader, certificate.created_index))
        and not members.needs_ca_rotation(reader)
    )
    return OrderPlan(
        holder=holder, account=account, certificate=certificate, names=tuple(names), key_is_known=key_is_known
    )


class Challenge(Record, frozen=True):
    """What every center answers to a CA during an order."""

    token: str
    answer: str
    order_number: int


def list_challenges(reader: Reader) -> tuple[Challenge, ...]:
    """Return the challenges of the running order."""
    return tuple(reader.load(Challenge, "SELECT * FROM center_challenge ORDER BY token"))


def challenge_ports(reader: Reader, order: int) -> dict[str, str]:
    """Return the centers that have tried to open the port for the challenges of an order.

    Each has the reason why it could not, or an empty text if it listens.
    """
    return reader.mapping(
        "SELECT node, problem FROM center_challenge_found WHERE order_number = ? ORDER BY node", (order,)
    )


def dns_names(reader: Reader | Tx) -> list[str]:
    """Return the DNS names in the public URLs of all centers."""
    return [host for host in public_hosts(reader) if not is_address(host)]


def require_dns_names(reader: Reader | Tx) -> list[str]:
    """Return the DNS names of all centers. Raises Conflict ``center-name-missing`` if there are none."""
    names = dns_names(reader)
    if not names:
        raise Conflict(
            "center-name-missing",
            phrase("no center has a DNS name in its public URL, for which a CA could issue a certificate"),
            hint="girginosvm cluster center promote NODE --public-url https://center.example.net:1997",
        )
    return names


def is_address(host: str) -> bool:
    """Return whether a host is an IP address, and not a DNS name."""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def public_hosts(reader: Reader | Tx) -> list[str]:
    """Return the hosts in the public URLs of all centers, without repetitions."""
    urls = reader.column("SELECT public_url FROM center ORDER BY node")
    return list(dict.fromkeys(host for url in urls if (host := host_of(url))))


def covers(names: Iterable[str], host: str) -> bool:
    """Return whether a certificate with these names is valid for a host (RFC 9525, 6.3): ``*`` stands for one label."""
    host = host.lower().removesuffix(".")
    _, _, parent = host.partition(".")
    return any(name.lower() in (host, f"*.{parent}" if parent else host) for name in names)


def uncovered_hosts(hosts: Iterable[str], names: Sequence[str]) -> list[str]:
    """Return the hosts for which a certificate with these names is not valid."""
    return [host for host in hosts if not covers(names, host)]


def describe_uncovered(hosts: Sequence[str]) -> str:
    """Return a sentence about centers that cannot use the certificate; empty if all can."""
    return f"it is not valid for {', '.join(hosts[:5])}" if hosts else ""
