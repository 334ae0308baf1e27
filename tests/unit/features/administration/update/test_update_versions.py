"""A program calls itself 0.4.0rc1, and its bundle 0.4.0~rc1. An update takes both for the same release."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.release_types import InstalledRelease
from girginosvm.features.administration.update import handlers, reconciler


def node_with_bundle(version: str, *, other_runs: str = "") -> Any:
    async def installed() -> InstalledRelease:
        return InstalledRelease(version, "key")

    async def read(_: object) -> dict[str, str]:
        return {"other": other_runs}

    settings = SimpleNamespace(fake_host=False)
    return SimpleNamespace(node="own", settings=settings, releases=SimpleNamespace(installed=installed), read=read)


@pytest.mark.parametrize(("release", "code"), [("0.4.0~rc1", "release-installed"), ("0.4.0~rc2", ""), ("0.4.0", "")])
def test_release_candidate_can_be_followed_by_the_next_one(release: str, code: str) -> None:
    installed = asyncio.run(handlers._installed(node_with_bundle("0.4.0~rc1", other_runs="0.4.0rc1")))
    refusal = handlers._refusal(release, installed.values())
    assert (refusal.code if refusal else "") == code


@pytest.mark.parametrize("text", ["", "unknown", "0.4.0+git.1a2b", "0.4.0.dev3", "0.4.0-1.el10", "1" * 30, "sürüm"])
def test_unusual_version_of_another_node_gives_an_ordinary_answer(text: str) -> None:
    installed = asyncio.run(handlers._installed(node_with_bundle("0.4.0", other_runs=text)))
    refusal = handlers._refusal("0.3.0", installed.values())
    assert refusal is not None
    assert refusal.code == "release-older"


def test_node_is_done_only_if_it_runs_the_release_of_its_bundle(monkeypatch: pytest.MonkeyPatch) -> None:
    update: Any = SimpleNamespace(id="u", to_release="0.4.0")
    row: Any = SimpleNamespace(is_rollback=True, from_release="0.4.0~rc1", turn_at_ms=1, step="")
    rollback = reconciler._Part(node_with_bundle("0.4.0~rc1"), update, row)
    monkeypatch.setattr(reconciler, "__version__", "0.4.0rc1")
    assert asyncio.run(rollback._has_goal())
    monkeypatch.setattr(reconciler, "__version__", "0.4.0")
    with pytest.raises(HostError, match=r"runs 0\.4\.0 instead"):
        asyncio.run(rollback._has_goal())
