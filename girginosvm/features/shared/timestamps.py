"""Times in REST answers."""

import re
from datetime import UTC, datetime, timedelta
from typing import Final

_EPOCH: Final = datetime.fromtimestamp(0, UTC).replace(tzinfo=None)
_MILLISECOND: Final = timedelta(milliseconds=1)
_HOUR_24: Final = re.compile(r"[0-9]{4}-?[0-9]{2}-?[0-9]{2}.24")
_EARLY_FRACTION: Final = re.compile(r"^([0-9]{4}-[0-9]{2}-[0-9]{2}.[0-9]{2})(:[0-9]{2})?(?=[.,][0-9])")


def rfc3339(at_ms: int) -> str:
    """Format milliseconds since 1970 as RFC 3339 in UTC, with milliseconds."""
    return (_EPOCH + _MILLISECOND * at_ms).isoformat("T", "milliseconds") + "Z"


def readable_time(at_ms: int) -> str:
    """Format milliseconds since 1970 for a sentence, in UTC."""
    return f"{rfc3339(at_ms)[:19].replace('T', ' ')} UTC"


def parse_time_ms(text: str) -> int:
    """Parse a time of ISO 8601, or one as in e-mail; without a zone it is UTC. Raises ValueError."""
    from email.utils import parsedate_to_datetime  # rarely needed

    try:
        time = _parse_iso_time(text.strip().upper().removesuffix("UTC").strip())
    except ValueError:
        time = parsedate_to_datetime(text)
    return round(time.replace(tzinfo=time.tzinfo or UTC).timestamp() * 1000)


def _parse_iso_time(text: str) -> datetime:
    """Parse a time as Python 3.11 does, because commands have to come to the same result in each release.

    It knows no 24:00, and takes a fraction after the hour or the minute for one of a second.
    """
    if _HOUR_24.match(text):
        raise ValueError("hour must be in 0..23")
    return datetime.fromisoformat(_EARLY_FRACTION.sub(lambda time: f"{time[1]}{time[2] or ':00'}:00", text))


def calendar_day(time_ms: int) -> tuple[int, int, int]:
    """Return the month, day and weekday of a time in UTC. Monday is 1."""
    moment = datetime.fromtimestamp(time_ms // 1000, UTC)
    return moment.month, moment.day, moment.isoweekday()


def calendar_year(time_ms: int) -> int:
    """Return the year of a time in UTC."""
    return datetime.fromtimestamp(time_ms // 1000, UTC).year


def first_of_month_ms(year: int, month: int) -> int:
    """Return the time at which a month begins in UTC."""
    return 1000 * round(datetime(year, month, 1, tzinfo=UTC).timestamp())
