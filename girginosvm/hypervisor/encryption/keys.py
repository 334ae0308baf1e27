"""The private keys of this host's tunnels, as files that only root can read."""

from __future__ import annotations

import base64
import secrets
import shutil
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.hypervisor.encryption.interface import NETWORKS, Network

_KEY_BYTES: Final = 32


class KeyFiles:
    """Each tunnel has its own key, so that a recorded handshake of one means nothing to the other.

    The name of a file has the ID of the node. So a host that joins again never uses the keys of the removed node.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def exist(self) -> bool:
        """Return whether keys were created, and not deleted since."""
        return path_checks.exists(self._directory)

    def ensure(self, node: str) -> dict[Network, str]:
        """Create the keys that are missing or damaged, and return the public ones. Raises HostError."""
        try:
            for network in NETWORKS:
                if not self.private(node, network):
                    self._create(node, network)
        except OSError as error:
            raise HostError("encryption-failed", f"{self._directory}: {error.strerror}") from error
        return {network: self.public(node, network) for network in NETWORKS}

    def private(self, node: str, network: Network) -> str:
        """Return a private key in base64, or an empty text if there is none."""
        try:
            key = base64.b64decode(self._path(node, network).read_bytes())
        except OSError, ValueError:
            return ""
        return base64.b64encode(key).decode() if len(key) == _KEY_BYTES else ""

    def public(self, node: str, network: Network) -> str:
        """Return a public key in base64, or an empty text if there is none. Raises HostError in FIPS mode."""
        from cryptography.exceptions import UnsupportedAlgorithm  # most clusters never need them
        from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

        if not (private := self.private(node, network)):
            return ""
        try:
            key = X25519PrivateKey.from_private_bytes(base64.b64decode(private))
        except UnsupportedAlgorithm as error:
            raise HostError("encryption-failed", "the host is in FIPS mode, which has no WireGuard") from error
        return base64.b64encode(key.public_key().public_bytes_raw()).decode()

    def delete(self) -> None:
        """Delete all keys."""
        shutil.rmtree(self._directory, ignore_errors=True)

    def _create(self, node: str, network: Network) -> None:
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        for path in path_checks.glob(self._directory, f"*.{network}.key"):
            path.unlink()
        write_file(self._path(node, network), base64.b64encode(_new_key()) + b"\n")
        fsync_path(self._directory)
        fsync_path(self._directory.parent)

    def _path(self, node: str, network: Network) -> Path:
        return self._directory / f"{node}.{network}.key"


def _new_key() -> bytes:
    """Return a clamped key (RFC 7748, 5).

    The kernel would take any other for a new one at each set-up, and end its sessions."""
    first, *middle, last = secrets.token_bytes(_KEY_BYTES)
    return bytes([first & 248, *middle, last & 127 | 64])
