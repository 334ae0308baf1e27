"""Repeats in the answer of a command its events about data of encrypted VMs that it stores in clear text."""

from __future__ import annotations

import msgspec

from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.features.storage.pool_encryption.clear_text import EVENT
from girginosvm.http.backend import Result
from girginosvm.state.reader import Reader


def with_clear_text_warnings(reader: Reader, result: Result) -> Result:
    """Add to ``warnings``. That is not in the log, because released results must not change."""
    rows = reader.all(
        "SELECT subject_id, text FROM event WHERE log_index = ? AND +kind = ? ORDER BY n", (result.index, EVENT)
    )
    said = [(row["subject_id"], message) for row in rows if (message := decode_message(row["text"], f"event.{EVENT}"))]
    if not said:
        return result
    # Texts without a code, such as those about the start order, come last.
    added = {
        "warnings": [each.text for _, each in said],
        "warnings_said": [msgspec.to_builtins(each) for _, each in said],
    }
    if "accepted" in result.value:  # a batch
        added["warned_vms"] = [vm for vm, _ in said]
    joined = {name: [*items, *result.value.get(name, ())] for name, items in added.items()}
    return msgspec.structs.replace(result, value=result.value | joined)
