"""Both services find their files by GIRGINOSVM_ROOT, as the command line does."""

import os
from pathlib import Path
from types import ModuleType

import pytest

from girginosvm.core import failpoints, settings
from girginosvm.daemon.agent import main as agent
from girginosvm.daemon.raft_process import main as raft


@pytest.mark.parametrize("service", [agent, raft], ids=["agent", "raft"])
def test_service_without_root_option_uses_the_variable(
    service: ModuleType, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def exit_with_root(root: str, *_: object, **__: object) -> None:
        raise SystemExit(root)  # so that a service which ignores the variable does not start in /

    monkeypatch.setattr(settings, "load_with_sources", exit_with_root)
    monkeypatch.setattr(settings, "load", exit_with_root)
    # These would change the process of the tests.
    monkeypatch.setattr(os, "umask", lambda mask: mask)
    monkeypatch.setattr(failpoints, "enable_failpoints", lambda name: None)
    monkeypatch.setattr(service, "raise_open_file_limit", lambda: None)
    monkeypatch.setenv("GIRGINOSVM_ROOT", str(tmp_path))
    with pytest.raises(SystemExit) as caught:
        service.main([])
    assert caught.value.code == str(tmp_path)
