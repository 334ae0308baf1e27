"""The table that sends each agent request to its handler."""

from __future__ import annotations

from typing import Any
from unittest.mock import MagicMock

from girginosvm.core.action import AgentRequest
from girginosvm.daemon.api.backend import Services, request_handlers
from girginosvm.features.registry import REGISTRY
from girginosvm.http import streams


def test_every_agent_request_has_one_handler() -> None:
    anything: Any = MagicMock()
    services = Services(*[anything] * len(Services._fields))
    json_requests = {
        kind.action.name for kind in request_handlers(services, anything) | REGISTRY.handlers(AgentRequest)
    }
    streaming_requests = set(streams.handlers(anything))
    assert json_requests | streaming_requests == set(REGISTRY.agent_requests)
    assert not json_requests & streaming_requests
