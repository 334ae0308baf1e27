"""`doctor` shows the last result of the check of the installed files."""

import json
import time

import pytest

from girginosvm import __version__
from girginosvm.core.settings import Settings
from girginosvm.daemon.diagnostics.file_check_facts import file_check_facts
from girginosvm.features.monitoring.diagnostics.checks import run_checks
from girginosvm.features.monitoring.diagnostics.facts import Facts


@pytest.mark.parametrize(
    ("result", "hours", "expected"),
    [
        (None, 0, []),
        ({}, 0, [("ok", "files.ok")]),
        ({}, 3, [("warn", "files.old")]),
        ({"missing": ["/usr/bin/girginosvm"]}, 0, [("warn", "files.repaired")]),
        ({"stage": "files", "changed": ["/usr/bin/girginosvm"]}, 3, [("fail", "files.differ")]),
        ({"stage": "files", "changed": ["/usr/bin/girginosvm"], "release": "0.0.1"}, 0, []),
        ({"stage": "bundle"}, 0, [("warn", "files.other")]),
        ({"changed": 7}, 0, [("warn", "files.other")]),
    ],
)
def test_result_becomes_a_check(tmp_path, result, hours, expected):
    config = Settings(root=str(tmp_path))
    if result is not None:
        config.runtime_path().mkdir(parents=True)
        usual = {"stage": "cluster", "message": "why", "release": __version__}
        config.runtime_path("file-check.json").write_text(json.dumps(usual | result))
    found = file_check_facts(config, int((time.time() + hours * 3600) * 1000))
    checks = run_checks(Facts(file_check=found))
    assert [(check.state, check.code) for check in checks if check.name == "files"] == expected
