"""The limit of user-data holds for what it becomes, since the agent has all of that in its memory."""

import base64
import gzip

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.vm.user_data import normalize_user_data


def with_aliases(levels):
    """Each level has ten times the values of the one before."""
    lines = ["a0: &a0 [x,x,x,x,x,x,x,x,x,x]", *(f"a{n}: &a{n} [{f'*a{n - 1},' * 10}]" for n in range(1, levels))]
    return "\n".join(["#cloud-config", *lines, f"ssh_authorized_keys: [*a{levels - 1}]", ""])


def with_compressed_parts(count):
    """Each part has 60 kB when it is unpacked."""
    packed = base64.encodebytes(gzip.compress(b"#!/bin/sh\n" + b"true\n" * 12_000)).decode()
    part = f"--b\nContent-Type: application/x-gzip\nContent-Transfer-Encoding: base64\n\n{packed}\n"
    return f'Content-Type: multipart/mixed; boundary="b"\nMIME-Version: 1.0\n\n{part * count}--b--\n'


@pytest.mark.parametrize("text", [with_aliases(2), with_compressed_parts(1)], ids=["aliases", "gzip"])
def test_user_data_that_expands_within_the_limit_is_accepted(text):
    assert normalize_user_data(text, has_keys=True) == text


@pytest.mark.xfail(reason="YAML aliases are expanded without a limit", raises=pytest.fail.Exception)
def test_aliases_that_expand_beyond_the_limit_are_refused():
    with pytest.raises(Invalid):
        normalize_user_data(with_aliases(6), has_keys=True)


@pytest.mark.xfail(reason="each compressed part has a limit of its own", raises=pytest.fail.Exception)
def test_compressed_parts_that_exceed_the_limit_together_are_refused():
    with pytest.raises(Invalid):
        normalize_user_data(with_compressed_parts(4), has_keys=True)


@pytest.mark.xfail(reason="the depth of a MIME message has no limit", raises=RecursionError)
def test_deeply_nested_mime_message_is_refused():
    with pytest.raises(Invalid):
        normalize_user_data("MIME-Version: 1.0\n" + "Content-Type: message/rfc822\n\n" * 3000 + "x", has_keys=False)
