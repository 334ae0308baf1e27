"""Parsing and formatting of sizes and numbers."""

import pytest

from girginosvm.core.parsing.units import GIB, MIB, format_size, parse_duration_s, parse_size, parse_whole_number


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
