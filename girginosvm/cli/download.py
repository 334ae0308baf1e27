"""Reads a URL like a file, for `image upload --file URL`."""

from __future__ import annotations

import http.client
import urllib.request
from typing import Final

from girginosvm.cli.errors import CliError
from girginosvm.core.system.host_ca import client_context

_TIMEOUT_S: Final = 60


class Download:
    """A download that ends early is an error, so that the node never gets a part of a file as a whole one."""

    def __init__(self, url: str) -> None:
        context = client_context()
        try:
            self._response: http.client.HTTPResponse = urllib.request.urlopen(url, timeout=_TIMEOUT_S, context=context)
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise _failed(error) from error

    def read(self, size: int) -> bytes:
        """Return the next bytes, or none at the end."""
        try:
            data = self._response.read(size)
        except (OSError, http.client.HTTPException) as error:
            raise _failed(error) from error
        if not data and self._response.length:
            raise _failed(f"the last {self._response.length:,} bytes are missing")
        return data

    def fileno(self) -> int:
        """Return the descriptor of the connection."""
        return self._response.fileno()

    def close(self) -> None:
        """Close the connection."""
        self._response.close()


def _failed(reason: object) -> CliError:
    return CliError("HostFault", "image-fetch", f"cannot download the file: {reason}", hint="check the URL, and repeat")
