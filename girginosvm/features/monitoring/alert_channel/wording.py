"""Puts a message into words for people: what matters most comes first, and the length is limited. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

from girginosvm.features.backup.policy.report import BackupReport
from girginosvm.features.monitoring.alert_channel.notification import Notification, Omitted, SentNotice

_MAX_TITLE_TEXT: Final = 120
_MAX_TEXT: Final = 500
_MAX_OMITTED_SORTS: Final = 8
_TEST_TEXT: Final = "This is a test of an alert channel of girginosvm. Nothing is wrong."


def one_line(text: str, max_length: int = _MAX_TEXT) -> str:
    """Return a text without line breaks and control characters, shortened if necessary."""
    line = " ".join("".join(char if char.isprintable() else " " for char in text).split())
    return line if len(line) <= max_length else f"{line[: max_length - 3]}..."


def by_urgency(notices: Sequence[SentNotice]) -> list[SentNotice]:
    """Return the notices as people need them: critical starts, other starts, ends.

    Within each of these, the rules take turns, so that a thousand alerts of one rule do not hide one of another. The
    start of an alert that has ended already is left out.
    """
    ended = {notice.alert for notice in notices if notice.kind == "end"}
    seen: Counter[tuple[str, str]] = Counter()
    keyed = []
    for notice in notices:
        if notice.kind == "end" or notice.alert not in ended:
            seen[notice.rule, notice.kind] += 1
            keyed.append(
                ((notice.kind == "end", notice.severity != "critical", seen[notice.rule, notice.kind]), notice)
            )
    return [notice for _, notice in sorted(keyed, key=lambda pair: pair[0])]


def count_omitted(notices: Iterable[SentNotice], earlier: Iterable[Omitted] = ()) -> tuple[Omitted, ...]:
    """Return the numbers of these notices by rule and kind, starts first, added to those that were left out before."""
    counts = Counter((notice.rule, notice.kind) for notice in notices)
    counts.update({(omitted.rule, omitted.kind): omitted.count for omitted in earlier})
    sorts = (Omitted(rule, kind, count) for (rule, kind), count in counts.items())
    return tuple(sorted(sorts, key=lambda omitted: (omitted.kind == "end", -omitted.count, omitted.rule)))


def title_of(label: str, notices: Sequence[SentNotice]) -> str:
    """Return the subject of a message: the most urgent of its notices, and the number of the others."""
    first, *others = by_urgency(notices)
    ended = sum(notice.kind == "end" for notice in others)
    counts = ((len(others) - ended, "more"), (ended, "more resolved" if first.kind == "end" else "resolved"))
    rest = ", ".join(f"{count:,} {word}" for count, word in counts if count)
    return f"[{_heading(first)}] {label}: {one_line(first.text, _MAX_TITLE_TEXT)}{f' (and {rest})' if rest else ''}"


def text_of(message: Notification, max_bytes: int) -> str:
    """Return the text below the title, with as many notices as fit into ``max_bytes`` of UTF-8."""
    if message.backups:
        return _report_text(message, message.backups, max_bytes)
    notices = by_urgency(message.notices)
    for count in range(len(notices), -1, -1):
        paragraphs = (
            _TEST_TEXT if message.type == "test" else "",
            *map(_paragraph, notices[:count]),
            _omitted_paragraph(count_omitted(notices[count:], message.omitted)),
            _closing_paragraph(message),
        )
        text = "\n\n".join(filter(None, paragraphs)).encode()
        if len(text) <= max_bytes:
            break
    return text[:max_bytes].decode(errors="ignore")


def report_title(label: str, report: BackupReport) -> str:
    """Return the subject of a report on backups."""
    problems = sum(line.state == "warn" for line in report.report)
    ending = f", problems: {problems}" if problems else ""
    return f"[{'WARNING' if problems else 'OK'}] {label}: VMs backed up: {report.backed_up_vms:,}{ending}"


def _report_text(message: Notification, report: BackupReport, max_bytes: int) -> str:
    """Return as many lines as fit. The problems come first."""
    lines = [
        f"{'WARNING' if line.state == 'warn' else 'OK'}: {one_line(line.says)}"
        + (f"\n  See: {line.next}" if line.state == "warn" and line.next else "")
        for line in report.report
    ]
    for count in range(len(lines), -1, -1):
        omitted = f" (lines not listed here: {len(lines) - count})" if count < len(lines) else ""
        paragraphs = (
            f"Backups from {_time(report.since)} to {_time(report.until)}",
            "\n".join(lines[:count]),
            f"The whole report: girginosvm vm backup status --report{omitted}",
            _closing_paragraph(message),
        )
        text = "\n\n".join(filter(None, paragraphs)).encode()
        if len(text) <= max_bytes:
            break
    return text[:max_bytes].decode(errors="ignore")


def _heading(notice: SentNotice) -> str:
    return "RESOLVED" if notice.kind == "end" else notice.severity.upper()


def _paragraph(notice: SentNotice) -> str:
    lines = [f"{_heading(notice)}: {one_line(notice.text)}"]
    if notice.kind == "end":
        lines.append(
            f"  This is over. It lasted from {_time(notice.since)} to {_time(notice.cleared_at or notice.at)}."
        )
    else:
        lines.append(f"  Since: {_time(notice.since)}")
        lines += [f"  What to do: {one_line(notice.advice)}"] if notice.advice else []
    return "\n".join(lines)


def _time(rfc3339: str) -> str:
    return f"{rfc3339[:10]} {rfc3339[11:19]} UTC"


def _omitted_paragraph(omitted: Sequence[Omitted]) -> str:
    sorts = [f"{each.count:,} {each.rule}{' resolved' if each.kind == 'end' else ''}" for each in omitted]
    if others := sum(each.count for each in omitted[_MAX_OMITTED_SORTS:]):
        sorts[_MAX_OMITTED_SORTS:] = [f"{others:,} others"]
    return f"Not listed here: {', '.join(sorts)}." if sorts else ""


def _closing_paragraph(message: Notification) -> str:
    return "\n".join(
        line
        for is_needed, line in (
            (message.undelivered, f"Earlier messages that could not be delivered: {message.undelivered:,}"),
            (message.type == "alerts", "All active alerts: girginosvm alert list"),
            (message.cluster.url, f"Panel: {message.cluster.url}"),
        )
        if is_needed
    )
