"""Addresses with ports."""

from __future__ import annotations

import pytest

from girginosvm.core.parsing.host_port import is_host_port, parse_host_port, unreachable_reason


@pytest.mark.parametrize(
    ("text", "expected"),
    [("192.0.2.1:1995", ("192.0.2.1", 1995)), ("[2001:db8::1]:1", ("2001:db8::1", 1)), ("[::1]:65535", ("::1", 65535))],
)
def test_parse_host_port_returns_address_and_port(text: str, expected: tuple[str, int]) -> None:
    assert parse_host_port(text) == expected


@pytest.mark.parametrize(
    "text",
    [
        "",
        "nowhere",
        "192.0.2.4",
        "192.0.2.4:",
        "192.0.2.4:x",
        "192.0.2.4:0",
        "192.0.2.4:65536",
        "192.0.2.4:\u0661",
        "host:1",
        "1:1:1",
        "999.1.1.1:80",
        "[:::]:80",
        "192.0.2.4: 80",
        "192.0.2.4:-1",
    ],
)
def test_is_host_port_rejects_other_text(text: str) -> None:
    assert not is_host_port(text)


@pytest.mark.parametrize(
    "text", ["192.0.2.1:1995", "[2001:db8::1]:1995", "127.0.0.1:1995", "169.254.1.1:1995", "[::ffff:192.0.2.1]:1995"]
)
def test_reachable_address_has_no_reason(text: str) -> None:
    assert unreachable_reason(text) == ""


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("[fe80::1%eth7]:1995", "interface name"),
        ("[2001:db8::1%1]:1995", "interface name"),
        ("[fe80::1]:1995", "link-local"),
        ("0.0.0.0:1995", "all addresses"),
        ("[::]:1995", "all addresses"),
        ("[::ffff:0.0.0.0]:1995", "all addresses"),
        ("224.0.0.1:1995", "multicast"),
        ("[ff02::1]:1995", "multicast"),
        ("255.255.255.255:1995", "multicast"),
        ("host:1995", "not an IP address with a port"),
        ("", "not an IP address with a port"),
    ],
)
def test_unreachable_address_has_a_reason(text: str, reason: str) -> None:
    assert reason in unreachable_reason(text)
