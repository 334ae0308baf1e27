"""``.gitattributes`` follows the files that are moved."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[2]


def tracked_files(pattern: str) -> list[str]:
    """Return the tracked files that match a pattern. Attributes have the same patterns as ``.gitignore``."""
    command = ("git", "ls-files", "--cached", "--ignored", f"--exclude={pattern}")
    return subprocess.check_output(command, cwd=ROOT, text=True).splitlines()


def test_each_pattern_matches_a_tracked_file() -> None:
    lines = (ROOT / ".gitattributes").read_text(encoding="utf-8").splitlines()
    patterns = [line.split()[0] for line in lines if line.strip() and not line.startswith("#")]
    assert patterns
    assert [pattern for pattern in patterns if not tracked_files(pattern)] == []
