"""The driver ``Overlays`` of the fake host. It reads from the real server, as QEMU does."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final
from urllib.parse import parse_qs, urlsplit

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.backup.nbd import NbdConnection
from girginosvm.hypervisor.fake.pools import is_hidden
from girginosvm.hypervisor.fake.state import FakeHostState

_READ_BYTES: Final = 512 * 1024


class FakeOverlays:
    """The interface ``Overlays``. The section ``overlays`` has the source of each incomplete disk, by its path.

    The text that such a disk has in ``contents`` counts as written by its guest, over the start of the source's text.
    """

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    async def attach(self, vm: str, path: str, source: str) -> None:
        """See ``Overlays``."""
        await self._state.apply_faults("overlays.attach")
        self._require_volume(path)
        with self._state.edit("overlays") as overlays:
            overlays[path] = source

    async def pull(self, vm: str, path: str, on_progress: Callable[[float], None]) -> None:
        """See ``Overlays``."""
        on_progress(0.0)
        await self._state.apply_faults("overlays.pull")
        self._require_volume(path)
        try:
            text = await asyncio.to_thread(_read_text, self._state.section("overlays")[path])
        except OSError as error:
            raise HostError("volume-failed", f"cannot fill {path}: {error.strerror}") from error
        with self._state.edit("contents") as contents:
            written = contents.get(path, "")
            contents[path] = written + text[len(written) :]
        with self._state.edit("overlays") as overlays:
            del overlays[path]

    def forget(self, vm: str) -> None:
        """See ``Overlays``."""

    def _require_volume(self, path: str) -> None:
        if path not in self._state.section("volumes") or is_hidden(self._state, path):
            raise HostError("program-failed", f"{path}: No such file or directory")


def _read_text(source: str) -> str:
    url, content = urlsplit(source), b""
    with NbdConnection() as connection:
        connection.connect(parse_qs(url.query)["socket"][0], url.path.removeprefix("/"))
        while not content.endswith(b"\0") and (left := connection.size_bytes() - len(content)):
            content += connection.read(len(content), min(left, _READ_BYTES))
    return content.rstrip(b"\0").decode()
