"""Parsing and formatting of sizes and numbers."""

import argparse
import re
from collections.abc import Callable
from functools import partial

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from girginosvm.cli.parsing.field_values import parse_seconds
from girginosvm.core.parsing.units import (
    GIB,
    MIB,
    format_size,
    parse_duration_s,
    parse_rate_mib_s,
    parse_size,
    parse_whole_number,
)


@pytest.mark.parametrize(
    ("text", "unit", "value"),
    [
        ("8192", MIB, 8192),
        ("8GiB", MIB, 8192),
        ("8G", MIB, 8192),
        ("80", GIB, 80),
        ("1TiB", GIB, 1024),
        ("8 GİB", MIB, 8192),
        ("1.5g", MIB, 1536),
        ("1,5 GB", MIB, 1536),
        ("0.5G", MIB, 512),
    ],
)
def test_parse_size_uses_unit_or_suffix(text: str, unit: int, value: int) -> None:
    assert parse_size(text, unit) == value


@pytest.mark.parametrize("text", ["", "-1", "8 parsecs", "1.5G", "512M", "0x10"])
def test_parse_size_rejects_invalid_text(text: str) -> None:
    with pytest.raises(ValueError, match=r"is not a (size|whole number of GiB)"):
        parse_size(text, GIB)


@pytest.mark.parametrize("text", ["8,192", "8.192", "8 192", "8'192MB", "1,048,576"])
def test_parse_size_rejects_thousands_separators(text: str) -> None:
    with pytest.raises(ValueError, match="without separators"):
        parse_size(text, MIB)


def test_parse_whole_number_accepts_digits_only() -> None:
    assert [parse_whole_number(text) for text in ("4", " 4 ", "1_000", "-1")] == [4, 4, 1000, -1]
    for text, reason in (("1,000", "separators"), ("4.0", "whole"), ("٤", "whole"), ("", "whole"), ("4G", "whole")):
        with pytest.raises(ValueError, match=reason):
            parse_whole_number(text)


def test_format_size_uses_largest_unit() -> None:
    assert [format_size(n) for n in (80 * GIB, 3 * GIB // 2, 512 * MIB, 12)] == ["80 GiB", "1.5 GiB", "512 MiB", "12 B"]


@pytest.mark.parametrize(
    ("text", "seconds"), [("20", 20), (" 20 S", 20), ("1h30m", 5400), ("1,5h", 5400), ("5 MİN", 300)]
)
def test_durations_are_read_as_people_write_them(text: str, seconds: int) -> None:
    assert parse_duration_s(text) == seconds


@pytest.mark.parametrize("text", ["", "-1h", "1h30", "500ms", "1.000s", "h", "9" * 30])
def test_unclear_duration_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="not a duration"):
        parse_duration_s(text)


@pytest.mark.parametrize(("text", "mib"), [("2Gi", 2048), ("512Mi", 512), ("1Ti", 2**20), ("1024Ki", 1)])
def test_parse_size_accepts_the_suffixes_of_kubernetes(text: str, mib: int) -> None:
    assert parse_size(text, MIB) == mib


@pytest.mark.parametrize(("text", "seconds"), [("1h30m", 5400), ("5min", 300), ("1d", 86_400), ("0.25", 0.25)])
def test_timeout_is_written_like_other_durations(text: str, seconds: float) -> None:
    assert parse_seconds(text) == seconds


PARTS = ("0", "1", "999", ".", ",", " ", "_", "-", "e", "g", "Mi", "b", "/s", "h", "min", "s", "İ", "٣", "²", "\0")


@pytest.mark.parametrize(
    "parse", [partial(parse_size, unit=MIB), parse_rate_mib_s, parse_duration_s, parse_whole_number, parse_seconds]
)
@given(text=st.lists(st.sampled_from(PARTS), max_size=6).map("".join) | st.text(max_size=20))
@example(text="9" * 5000)
@example(text="1." + "0" * 5000 + "G")
@example(text="1" + " " * 20_000 + "x")
@example(text="1s" * 20_000)
def test_any_text_gives_a_number_or_a_short_reason(parse: Callable[[str], float], text: str) -> None:
    try:
        number = parse(text)
    except (ValueError, argparse.ArgumentTypeError) as error:
        reason = str(error)
    else:
        assert 0 <= number < 10**80 or text.strip().startswith("-")
        return
    assert re.fullmatch(r"""['"].{0,400} is (not a|ambiguous|in bits|too long).*""", reason)


@given(number=st.integers(0, 10**9), suffix=st.sampled_from(["G", "g", " GB", "Gi", " GiB"]))
def test_size_is_exact(number: int, suffix: str) -> None:
    assert parse_size(f"{number}.5{suffix}", MIB) == number * 1024 + 512
