"""Public SSH keys as people paste them."""

import textwrap

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.core.parsing.pasted_keys import tidy_pasted_keys
from girginosvm.core.parsing.ssh_keys import parse_authorized_keys

BODY = "AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl"
KEY = f"ssh-ed25519 {BODY} ada@desk"
OTHER = KEY.replace("OMqq", "OMqr")
RESTRICTED = f'command="echo  ssh-rsa AAAA",no-pty {KEY}'
PUTTY = f"""---- BEGIN SSH2 PUBLIC KEY ----\r
Comment: "ada\\\r
@desk"\r
{BODY[:64]}\r
{BODY[64:]}\r
---- END SSH2 PUBLIC KEY ----"""


@pytest.mark.parametrize(
    ("pasted", "keys"),
    [
        (f"\u201c{KEY.replace(' ', chr(0xA0))}\u200b\u201d", [KEY]),
        ("\n".join(textwrap.wrap(KEY, 30)), [KEY]),
        (f"ssh-ed25519\n{BODY}\nada@desk\n\n{OTHER}", [KEY, OTHER]),
        (f"{KEY} {OTHER}", [KEY, OTHER]),
        (f"{PUTTY}\n# a comment\n{OTHER}", [KEY, OTHER]),
        (RESTRICTED, [RESTRICTED]),
    ],
    ids=["word processor", "terminal", "mail", "one line", "PuTTYgen", "options"],
)
def test_pasted_keys_are_repaired(pasted, keys):
    assert list(parse_authorized_keys((tidy_pasted_keys(pasted),))) == keys


@pytest.mark.parametrize(
    ("pasted", "reason"),
    [
        (f"ssh-ed25519 {BODY[:-8]}\n{OTHER}", "incomplete"),
        (PUTTY.replace(BODY[64:], ""), "another format"),
        ("-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXkt", "private key"),
    ],
    ids=["cut off", "PuTTYgen cut off", "private"],
)
def test_what_cannot_be_repaired_is_refused_with_its_reason(pasted, reason):
    with pytest.raises(Invalid, match=reason):
        parse_authorized_keys((tidy_pasted_keys(pasted),))
