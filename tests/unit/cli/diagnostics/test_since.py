"""``--since`` takes times as people write them."""

import time
from datetime import datetime

import pytest

from girginosvm.cli.diagnostics.logs.since import local_time, parse_since

NOW_S = datetime.fromisoformat("2026-05-18T15:00:00+03:00").timestamp()


@pytest.fixture(autouse=True)
def istanbul():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "TRT-3")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize(
    ("expected", "texts"),
    [
        ("2026-05-18 14:00:00", ("1h ago", "1 hour ago", " 1  HOUR  Ago ", "an hour ago", "last hour", "-1h", "14:00")),
        ("2026-05-18 13:30:00", ("90m", "90 minutes ago", "1h30m", "1h 30min ago", "1.5h", "1,5 hours", "today 13:30")),
        ("2026-05-17 00:00:00", ("yesterday", "Yesterday", "2026-05-17", "17.05.2026", "17.5.2026", "2026-5-17")),
        ("2026-05-17 09:05:00", ("yesterday 9:05", "2026-05-17 09:05", "2026-05-17T09:05:00", "17.05.2026 09:05")),
        ("2026-05-17 12:00:00", ("2026-05-17T09:00:00Z", "2026-05-17 09:00:00 UTC", "2026-05-17T11:00+02:00")),
        ("2026-05-04 15:00:00", ("2 weeks ago", "14d", "last 14 days", f"@{NOW_S - 14 * 86_400:.0f}")),
        ("2026-05-18 00:00:00", ("today",)),
        ("2026-05-18 15:00:00", ("now",)),
        ("1970-01-01 03:00:00", ("999999999 years ago",)),
    ],
)
def test_time_is_understood_in_the_zone_of_the_host(expected, texts):
    assert {text: local_time(parse_since(text, NOW_S)) for text in texts} == dict.fromkeys(texts, expected)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("90", "needs a unit"),
        ("16:00", "is in the future; this host's clock shows 2026-05-18 15:00:00"),
        *((text, "is not a time") for text in ("", "ago", "soon", "05/06/2026", "25:00", "2026-02-30", "1h" * 99)),
    ],
)
def test_other_text_is_refused_with_the_reason(text, reason):
    with pytest.raises(ValueError, match=reason):
        parse_since(text, NOW_S)
