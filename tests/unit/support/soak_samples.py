"""The texts of the test files that the tests of `make soak` put into their own repository."""

HEAD = "import os, pathlib, subprocess, sys, time, pytest\nNOTES = pathlib.Path(os.environ['NOTES'])\n"
PASSING = "@pytest.mark.soak\ndef test_it():\n    assert True\n"
FAILING = "@pytest.mark.soak\ndef test_it():\n    assert 1 == 2\n"
SKIPPED = "@pytest.mark.soak\ndef test_it():\n    pytest.skip()\n"
ENDLESS = """
@pytest.fixture
def disk():
    (NOTES / "disk").touch()
    yield
    (NOTES / "disk").unlink()

@pytest.mark.soak
def test_it(disk):
    time.sleep(120)
"""

_MODULE = '"""A module."""\nfrom __future__ import annotations\ndef work():\n    """Work."""\n    return work.__doc__\n'
PRODUCT = {
    **{f"girginosvm/{name}.py": _MODULE for name in ("called", "in_killed_process", "only_imported", "other")},
    **{f"assets/{name}.txt": "text" for name in ("page", "unread")},
}
USERS = {
    "first": """
from girginosvm import called, only_imported, other

@pytest.mark.soak
def test_it():
    assert called.work() == "Work."
    assert pathlib.Path("assets/page.txt").read_text()
    code = "import os; from girginosvm.in_killed_process import work; work(); os.kill(os.getpid(), 9)"
    assert subprocess.run([sys.executable, "-c", code], env={}).returncode == -9
""",
    "second": "from girginosvm import called, other\n" + PASSING + "    assert other.work()\n",
    "without_record": PASSING,
}
