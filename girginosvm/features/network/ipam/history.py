"""Answers the question which VM had an address at a given time, for example after a complaint about abuse."""

import ipaddress
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import ListQuery, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.host.networks import parse_address
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network.service import holders_sql
from girginosvm.features.shared.timestamps import parse_time_ms, rfc3339
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader

_COLUMNS: Final = {
    "id": "id",
    "address": "text",
    "vm": "vm_name",
    "project": "project",
    "network": "network_name",
    "mac": "mac",
    "external_id": "external_id",
    "vm_id": "vm",
}


class LeasePeriod(msgspec.Struct, frozen=True, kw_only=True):
    """A VM had an address from ``since`` to ``until``, which is empty if it still has it."""

    id: str
    address: str
    vm: str
    project: str
    network: str
    mac: str
    external_id: str
    vm_id: str
    since: str
    until: str


class LeasePeriods(msgspec.Struct, frozen=True):
    """A page of present and former leases."""

    items: list[LeasePeriod]
    next: str
    applied_index: int


@action(
    "GET /v1/leases/history",
    cli="ipam history",
    permission="network.read",
    summary="List which VM had an address, and when",
    response=LeasePeriods,
    positionals=("address",),
    examples=("girginosvm net address list --history 203.0.113.7 --at 2026-05-18T14:30+03:00",),
)
class ListLeaseHistory(ListQuery, frozen=True, kw_only=True):
    """The list includes deleted VMs, for as long as events are kept. An IPv6 address finds the VM that had its /64."""

    address: Annotated[str, field("IP address; empty: all.", max_length=49)] = ""
    at: Annotated[
        str, field("Only at this time, such as 2026-05-18T14:30. A time without a zone is UTC.", max_length=64)
    ] = ""

    def fetch(self, reader: Reader) -> LeasePeriods:
        leases = " UNION ALL ".join(
            [holders_sql("lease", "0"), holders_sql("lease6", "0"), "SELECT * FROM lease_history"]
        )
        sql = f"SELECT *, at_ms AS created_index FROM ({leases}) WHERE true"
        sql += " AND text IN (?, ?)" if self.address else ""
        sql += " AND at_ms <= ? AND (until_ms = 0 OR until_ms > ?)" if self.at else ""
        params = (*(self._texts() if self.address else ()), *([self._at_ms()] * 2 if self.at else ()))
        rows, cursor = fetch_page(reader, sql, _COLUMNS, self, sql_params=params)
        items = [
            LeasePeriod(
                **{name: row[column] for name, column in _COLUMNS.items()},
                since=rfc3339(row["at_ms"]),
                until=rfc3339(row["until_ms"]) if row["until_ms"] else "",
            )
            for row in rows
        ]
        return LeasePeriods(items, cursor, reader.applied_index)

    def _texts(self) -> tuple[str, str]:
        try:
            address = parse_address(self.address.removesuffix("/64"))
        except ValueError as error:
            detail = phrase("{address} is not an IP address", address=repr(self.address))
            raise Invalid("query-invalid", detail, errors=(field_error("/address", detail),)) from error
        is_ipv6 = isinstance(address, ipaddress.IPv6Address)
        return str(address), str(ipaddress.ip_network((address, 64), strict=False)) if is_ipv6 else ""

    def _at_ms(self) -> int:
        try:
            return parse_time_ms(self.at)
        except ValueError as error:
            detail = phrase("{at} is not a time such as 2026-05-18T14:30 or 2026-05-18T17:30+03:00", at=repr(self.at))
            raise Invalid("query-invalid", detail, errors=(field_error("/at", detail),)) from error
