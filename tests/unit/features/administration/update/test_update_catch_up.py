"""When a node that applies no entries installs a release without a turn."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.features.administration.update import catch_up


@pytest.mark.parametrize(
    ("changes", "installs"),
    [
        pytest.param({}, True, id="too old for the log"),
        pytest.param({"level": HIGHEST_SUPPORTED}, False, id="only waits for a snapshot"),
        pytest.param({"state": "installed"}, False, id="not confirmed"),
        pytest.param({"to_release": "0.2.0"}, False, id="older release"),
        pytest.param({"to_release": "next one"}, False, id="unusual version"),
    ],
)
def test_node_installs_without_a_turn_only_if_it_can_get_none(
    monkeypatch: pytest.MonkeyPatch, changes: dict[str, Any], installs: bool
) -> None:
    context: Any = SimpleNamespace(
        node="own",
        control=SimpleNamespace(view=AsyncMock(return_value=SimpleNamespace(is_outdated=True))),
        releases=SimpleNamespace(installed=AsyncMock(return_value=SimpleNamespace(version="0.3.0"))),
        read=AsyncMock(return_value=[SimpleNamespace(id="other")]),
    )
    answer: dict[str, Any] = {"state": "confirmed", "level": HIGHEST_SUPPORTED + 1, "to_release": "0.4.0"} | changes
    status = catch_up._Status(sha256="0" * 64, nodes=(catch_up._Node("own", "pending"),), **answer)
    reconciler, install = catch_up.CatchUpReconciler(context), AsyncMock()
    monkeypatch.setattr(reconciler, "_ask", AsyncMock(return_value=status))
    monkeypatch.setattr(reconciler, "_install", install)
    asyncio.run(reconciler.reconcile(AsyncMock()))
    assert install.await_count == installs
