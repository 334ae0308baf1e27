"""A guest can draw on the terminal of `vm console`, and cannot give it other commands."""

import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from girginosvm.cli.display.terminal_filter import TerminalFilter

PARTS = (b"\x1b", b"]", b"P", b"_", b"\\", b"\x07", b"\0", b"\x7f", b"\x18", b"\n", b"a", b"[", b"\xc2", b"\x9d")


def shown(*chunks: bytes) -> bytes:
    terminal_filter = TerminalFilter()
    return b"".join(map(terminal_filter.feed, chunks))


@pytest.mark.parametrize(
    "sequence",
    [
        b"\x1b]52;c;ZWNobw==\x07",
        b"\x1b]0;title\x1b\\",
        b"\x1bP$qm\x1b\\",
        b"\x1b_Ga=T\x1b\\",
        b"\x1bktitle\x1b\\",
        b"\x1bPtmux;\x1b\x1b]52;c;ZWNobw==\x07\x1b\\",
        "\x9d52;c;ZWNobw==\x9c".encode(),
        b"\x9d52;c;ZWNobw==\x9c",
    ],
)
def test_control_string_is_removed_wherever_it_is_split(sequence: bytes) -> None:
    data = b"a" + sequence + b"b"
    assert {shown(data[:n], data[n:]) for n in range(len(data))} == {b"ab"}


def test_text_colors_and_cursor_movements_stay() -> None:
    data = "\x1b[1;31mŞişli ‘ĝ’\x1b[0m\r\n\x1b(0lqk\x1b(B\x1b7\x1b[6n\x07[x]".encode() + b"\xe7a"
    assert shown(*(bytes([byte]) for byte in data)) == data


def test_string_without_an_end_hides_one_line_only() -> None:
    assert shown(b"\x1b]R\r\nlogin: ") == b"\nlogin: "


@settings(max_examples=300)
@given(chunks=st.lists(st.sampled_from(PARTS), max_size=12))
def test_no_output_begins_a_control_string(chunks: list[bytes]) -> None:
    output = shown(*chunks)
    assert output == shown(b"".join(chunks))
    assert not re.search(rb"\x1b([^ -~]|[]PX^_k]|$)|\x9d", output)
