"""What commands check and store is the same as with Python 3.11.2, which gave the expected values."""

import hashlib
import ipaddress

import pytest

from girginosvm.core.parsing.host_port import parse_host_port, unreachable_host_reason
from girginosvm.core.parsing.ssh_keys import parse_authorized_keys
from girginosvm.core.parsing.stable_text import ip_text, is_printable

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + "A" * 43


def test_printable_characters_are_those_of_unicode_14() -> None:
    answers = bytes(is_printable(chr(code)) for code in range(0x20000))
    assert hashlib.sha256(answers).hexdigest().startswith("5bf570dcb96f7cb6")


def test_comment_of_a_key_loses_only_characters_after_unicode_14() -> None:
    assert list(parse_authorized_keys([f"{KEY} Çağrı\N{PINK HEART}laptop"])) == [f"{KEY} Çağrı laptop"]


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("::ffff:10.0.0.0/104", "::ffff:a00:0/104"),
        ("::ffff:0.0.0.0/96", "::ffff:0:0/96"),
        ("2001:db8::/32", "2001:db8::/32"),
        ("10.0.0.0/8", "10.0.0.0/8"),
    ],
)
def test_network_has_dots_only_in_ipv4(given: str, expected: str) -> None:
    assert ip_text(ipaddress.ip_network(given)) == expected


def test_mapped_address_of_a_node_is_hexadecimal() -> None:
    assert parse_host_port("[::ffff:192.0.2.1]:1995") == ("::ffff:c000:201", 1995)


def test_mapped_address_is_not_link_local() -> None:
    assert unreachable_host_reason("::ffff:169.254.1.1") == ""
    assert "link-local" in unreachable_host_reason("fe80::1")
