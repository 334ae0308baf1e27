"""Commands read times as they did with Python 3.11.2, which gave the expected values."""

import pytest

from girginosvm.features.shared.timestamps import parse_time_ms, rfc3339


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("2027-01-01 10.30", "2027-01-01T10:00:00.300Z"),
        ("2027-01-01T10:24.5+03:00", "2027-01-01T07:24:00.500Z"),
        ("2027-01-24T10:24:24.5Z", "2027-01-24T10:24:24.500Z"),
        ("20270124", "2027-01-24T00:00:00.000Z"),
    ],
)
def test_fraction_of_a_time_is_one_of_a_second(text: str, expected: str) -> None:
    assert rfc3339(parse_time_ms(text)) == expected


@pytest.mark.parametrize("text", ["2027-01-01T24:00", "2027-01-01 24:00:00 UTC", "20270101T2400Z"])
def test_hour_24_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="Invalid date"):
        parse_time_ms(text)
