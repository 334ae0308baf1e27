"""Reads the events of the cluster and the names of its VMs from this node's database, without its services."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from girginosvm.cli.diagnostics.logs.catalogue import Writer, find_cause
from girginosvm.cli.diagnostics.logs.findings import Findings, Source
from girginosvm.state import sqlite
from girginosvm.state.reader import Reader

_PAGE_SIZE: Final = 5000
_EVENTS: Final = (
    "SELECT log_index, n, at_ms, kind, noun, subject_id, text FROM event WHERE (log_index, n) < (?, ?) "
    "ORDER BY log_index DESC, n DESC LIMIT ?"
)
# The ID of a VM, or its domain, which ends in the first digits of the ID.
_ID_START: Final = re.compile(r"([0-9a-f]{8})(?:-[0-9a-f-]{27})|.+-([0-9a-f]{8})")


@contextlib.contextmanager
def _open(root: str) -> Iterator[Reader]:
    path = Path(root, "var/lib/girginosvm/db/state.db")
    path.open("rb").close()  # SQLite does not say why it cannot open a file
    with contextlib.closing(sqlite.open_reader(path)) as connection:
        yield Reader(connection)


def read_events(root: str, findings: Findings) -> Source:
    """Examine the events, from the newest back. Times in the log never decrease."""
    source = Source("events")
    try:
        with _open(root) as reader:
            position = (1 << 62, 0)
            while rows := reader.all(_EVENTS, (*position, _PAGE_SIZE)):
                for row in rows:
                    text = f"{row['kind']}: "
                    if row["at_ms"] >= findings.since_s * 1000 and find_cause(Writer.EVENT, text):
                        text += _english(row["kind"], row["text"])
                    vm = row["subject_id"] if row["noun"] == "vm" else ""
                    findings.add(source, Writer.EVENT, row["at_ms"] / 1000, text, vm)
                if rows[-1]["at_ms"] < findings.since_s * 1000:
                    break
                position = (rows[-1]["log_index"], rows[-1]["n"])
    except OSError as error:
        source.problem = f"{error.filename}: {error.strerror}"
    except Exception as error:  # a damaged database can raise anything, and the other sources still count
        source.problem = f"the database cannot be read: {error}"
    return source


def _english(kind: str, stored: str) -> str:
    import girginosvm.features.registry  # noqa: F401 - has the texts of events; slow to import, and rarely needed
    from girginosvm.core.texts.stored_messages import decode_text

    return decode_text(stored, f"event.{kind}")


def vm_names(root: str, labels: Iterable[str]) -> dict[str, str]:
    """Return the names of the VMs that logs call by their ID, domain or DRBD device. Unknown ones are left out."""
    names = {}
    with contextlib.suppress(Exception), _open(root) as reader:  # ``read_events`` reports the reason
        for label in labels:
            if device := re.fullmatch(r"drbd(\d{1,9})", label):
                sql = "SELECT name FROM vm JOIN replica_disk d ON d.vm = vm.id WHERE minor = ?"
                names[label] = reader.value(sql, (int(device[1]),))
            elif match := _ID_START.fullmatch(label):
                sql = "SELECT min(name) FROM vm WHERE id > ?1 AND id < ?1 || '.'"
                names[label] = reader.value(sql, (match[1] or match[2],))
    return {label: name for label, name in names.items() if name}
