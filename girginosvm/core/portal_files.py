"""The files through which the agent and the process of the tenant portal work together.

They lie in a directory that everybody may read, inside one that only the agent's user may enter. systemd mounts the
inner one into the portal's service, so that its temporary user is the only other one who reaches them.
"""

from __future__ import annotations

from pathlib import Path

import msgspec

from girginosvm.core.system.durable_files import replace_file


class PortalConfig(msgspec.Struct, frozen=True, kw_only=True):
    """All that the portal's process knows about the cluster. ``chain`` and ``key`` are its own certificate, in PEM."""

    bind: str
    port: int
    chain: str
    key: str
    trusted_proxies: tuple[str, ...] = ()
    name: str = ""
    colour: str = ""
    support: str = ""
    logo: bytes = b""


class PortalFiles:
    """The portal's configuration and the agent's socket for tenants, below the runtime directory of a node."""

    def __init__(self, runtime_dir: Path) -> None:
        self._directory = runtime_dir / "portal" / "shared"
        self.socket = self._directory / "tenant.sock"
        # The portal runs for as long as this file exists.
        self.config = self._directory / "config.json"

    def create_directories(self) -> None:
        """Create both directories, or correct their modes. They are never deleted: a mount would keep the old one."""
        for directory, mode in ((self._directory.parent, 0o700), (self._directory, 0o755)):
            directory.mkdir(mode=mode, parents=True, exist_ok=True)
            directory.chmod(mode)

    def write_config(self, config: PortalConfig) -> bool:
        """Replace the configuration, unless it is the same. Returns whether it has changed."""
        data = msgspec.json.encode(config)
        if self.config.exists() and self.config.read_bytes() == data:
            return False
        self.create_directories()
        replace_file(self.config, data, mode=0o644, failpoint_name="portal.config")
        return True

    def read_config(self) -> PortalConfig:
        """Return the configuration. Raises OSError or msgspec.DecodeError."""
        return msgspec.json.decode(self.config.read_bytes(), type=PortalConfig)
