"""Runs scripts of nftables through libnftables(3). On a busy host, starting the program ``nft`` can take seconds."""

from __future__ import annotations

import asyncio
import ctypes
from concurrent.futures import ThreadPoolExecutor
from typing import Final

_LIBRARY: Final = "libnftables.so.1"


class NftLibrary:
    """One context of libnftables, in a thread of its own: a transaction waits for those of other programs.

    The library ends the process on some errors, so the agent does not use it. Raises OSError if it is not installed.
    """

    def __init__(self) -> None:
        self._library = library = ctypes.CDLL(_LIBRARY)
        library.nft_ctx_new.restype = ctypes.c_void_p
        library.nft_ctx_get_output_buffer.restype = library.nft_ctx_get_error_buffer.restype = ctypes.c_char_p
        self._context = ctypes.c_void_p(library.nft_ctx_new(0))
        library.nft_ctx_buffer_output(self._context)
        library.nft_ctx_buffer_error(self._context)
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="nftables")

    async def run_script(self, script: str) -> str | None:
        """The interface ``RunScript``."""
        return await asyncio.get_running_loop().run_in_executor(self._thread, self._run, script)

    def _run(self, script: str) -> str | None:
        has_failed = self._library.nft_run_cmd_from_buffer(self._context, script.encode())
        # Reading a buffer also empties it.
        output: bytes = self._library.nft_ctx_get_output_buffer(self._context)
        self._library.nft_ctx_get_error_buffer(self._context)
        return None if has_failed else output.decode()
