"""The table that sends each agent request to its handler."""

from __future__ import annotations

from typing import Any
from unittest.mock import MagicMock

from girginosvm.daemon.api.backend import ApiBackend, Services
from girginosvm.features.registry import REGISTRY
from girginosvm.http import streams


def test_every_agent_request_has_one_handler() -> None:
    anything: Any = MagicMock()
    services = Services(*[anything] * len(Services._fields))
    backend = ApiBackend(anything, anything, anything, anything, services, anything, cluster="")
    answered = {kind.action.name for kind in backend._handlers}
    streaming_requests = set(streams.handlers(anything, anything))
    assert answered | streaming_requests == set(REGISTRY.agent_requests)
    assert answered & streaming_requests == {
        "ExportMetrics",
        "DownloadBackupFile",
        "RelayBackupFiles",
        "DownloadExport",
        "RelayExport",
        "DownloadSupportBundle",
        "RelayImportCredentials",
        "RelayImportFile",
        "SendBundle",
    }  # not JSON
