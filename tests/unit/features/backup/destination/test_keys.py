"""Who may use destinations and keys, and what becomes of a key when the cluster cannot record something."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from girginosvm.core.access import Actor, Role, is_allowed
from girginosvm.core.backup.recovery_keys import key_from_bytes, key_id
from girginosvm.core.errors import NoQuorum
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.daemon.cluster.backup_import import import_keys
from girginosvm.features.backup.destination.feature import MANIFEST
from girginosvm.features.backup.destination.key_commands import StoreRecoveryKey
from girginosvm.features.backup.destination.key_handlers import show_key
from girginosvm.features.backup.destination.records import StoredKey
from girginosvm.features.backup.destination.requests import ShowRecoveryKey
from girginosvm.features.shared.user_commands import handling_request

KEY = key_from_bytes(bytes(32))


def test_only_administrators_do_more_than_list_destinations() -> None:
    allowed = {kind.action.name for kind in MANIFEST.actions if is_allowed(Role.OPERATOR, kind.action.permission)}
    assert allowed == {"ListDestinations", "ShowDestination"}


async def test_only_root_gets_the_key_without_a_quorum() -> None:
    async def read(fetch: Any) -> StoredKey:
        times = {"created_index": 1, "created_at_ms": 1, "confirmed_at_ms": 0}
        return StoredKey(id="k", sealed_text=KEY, is_current=True, origin="first", **times)

    async def refuse(command: Any) -> None:
        raise NoQuorum("no-leader", "no leader")

    context: Any = SimpleNamespace(read=read, decrypt=str, log=Mock())
    with handling_request(refuse):
        with pytest.raises(NoQuorum):
            await show_key(context, ShowRecoveryKey(), Actor("session", "u", "ada", Role.ADMIN))
        assert (await show_key(context, ShowRecoveryKey(), Actor("local", "root", "root", Role.ADMIN))).key == KEY
    context.log.warning.assert_called_once_with("recovery-key.shown", key="k", actor="root")


async def test_key_that_an_older_cluster_refuses_is_written_to_a_file(tmp_path: Path) -> None:
    async def propose_at_level_two(command: Any) -> None:
        encode_for_level(command, 2)

    command, log = StoreRecoveryKey(id=key_id(KEY), text=KEY, origin="joined"), Mock()
    await import_keys((command,), tmp_path, propose_at_level_two, log)
    file = Path(log.error.call_args.kwargs["file"])
    assert (file.read_text(), file.stat().st_mode & 0o777) == (f"{KEY}\n", 0o600)
    assert KEY not in str(log.mock_calls)
