"""Says how safe the recovery key is, for `doctor`, the alerts and the checklist."""

from typing import NamedTuple

from girginosvm.features.backup.destination.records import confirms_first, current_key, waiting_key
from girginosvm.features.cluster.membership.service import removed_since
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.state.reader import Reader


class KeyState(NamedTuple):
    """The state of the key that encrypts new backups."""

    id: str
    is_confirmed: bool  # an administrator has a copy
    known_to: tuple[str, ...] = ()  # the nodes that were removed since the key was made
    waiting: str = ""  # the ID of a new key that waits for its confirmation
    confirms_first: bool = True  # a new key is used only after its confirmation


def key_state(db: Reader) -> KeyState | None:
    """Return the state of the current key, or None before the first key was needed.

    A rehearsal names no removed nodes, because the nodes of its original cluster still need the key.
    """
    if (key := current_key(db)) is None:
        return None
    known_to = () if is_rehearsal(db) else removed_since(db, key.created_index)
    waiting = waiting_key(db)
    return KeyState(key.id, bool(key.confirmed_at_ms), known_to, waiting.id if waiting else "", confirms_first(db))
