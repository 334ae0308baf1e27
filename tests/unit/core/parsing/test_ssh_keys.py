"""Parsing of public SSH keys."""

import msgspec
import pytest

from girginosvm.core.errors import Invalid
from girginosvm.core.parsing.ssh_keys import has_options, parse_authorized_keys
from girginosvm.features.vm.vm.new_hardware import SshKey

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f ada@desk"
OTHER = (
    "ecdsa-sha2-nistp256 AAAAE2VjZHNhLXNoYTItbmlzdHAyNTYAAAAIbmlzdHAyNTYAAABBBAABAgMEBQYHCAkKCwwNDg8QERIT"
    "FBUWFxgZGhscHR4fICEiIyQlJicoKSorLC0uLzAxMjM0NTY3ODk6Ozw9Pj8="
)


@pytest.mark.parametrize(
    "text",
    [
        KEY,
        f"{KEY}\r\n",
        f"  {KEY}",
        f"{KEY}\n",
        f"\ufeff{KEY}",
        f"\t{KEY.replace(' ', '  ')}\t",
        f"# mine\r\n\r\n{KEY}\r\n# end",
    ],
)
def test_key_is_parsed_from_file_content(text: str) -> None:
    assert parse_authorized_keys((text,)) == (KEY,)


def test_file_may_contain_several_keys_and_each_counts_once() -> None:
    assert parse_authorized_keys((f"{KEY}\n{OTHER}\n", KEY)) == (KEY, OTHER)


@pytest.mark.parametrize(
    "options",
    ['from="192.0.2.0/24",no-pty', "restrict", 'command="echo \\"a b\\" ssh-rsa AAAA",restrict', "cert-authority"],
)
def test_key_options_are_kept(options: str) -> None:
    assert parse_authorized_keys((f"{options} {KEY}",)) == (f"{options} {KEY}",)
    assert has_options(f"{options} {KEY}")
    assert not has_options(KEY)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("hello", "invalid value 'hello'"),
        ("", "no SSH key"),
        ("# only a comment\n", "no SSH key"),
        (f"{KEY}\nhello", "invalid value 'hello'"),
        ("ssh-dss AAAA", "invalid value"),
        ('command="open ssh-rsa AAAA', "invalid value"),
        ("-----BEGIN OPENSSH PRIVATE KEY-----\nc2VjcmV0\n", "private key"),
        ("---- BEGIN SSH2 PUBLIC KEY ----\nAAAA", "ssh-keygen -i"),
        ("~/.ssh/id_ed25519.pub", "invalid value"),
        ("ssh-rsa AAAA\nssh-rsa B", "incomplete"),
        ("\n".join(f"{KEY}{n}" for n in range(33)), "33, at most 32"),
        (KEY.split()[1], "the type before the key is missing"),
        (KEY[:60], "incomplete"),  # copied from a terminal with 60 columns
        (KEY.replace("ssh-ed25519", "ssh-rsa"), "incomplete or damaged"),
        ("ssh-ed25519 AAAA", "incomplete"),
        (f"host1 {KEY}", "'host1' before the SSH key"),  # a line of known_hosts
        (f"{KEY},{KEY}", "two SSH keys in one line"),
        (f'command="{"a" * 3000}" {KEY}', "characters"),
    ],
)
def test_invalid_key_is_rejected_with_reason(text: str, reason: str) -> None:
    with pytest.raises(Invalid, match=reason) as caught:
        parse_authorized_keys((KEY, text) if "\n" not in text else (text,))
    assert "c2VjcmV0" not in caught.value.detail


def test_long_invalid_key_is_rejected_quickly() -> None:
    """Each of its parts could be the start of a key."""
    with pytest.raises(msgspec.ValidationError):
        msgspec.convert("sk-" * 20_000, SshKey)
