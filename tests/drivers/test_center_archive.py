"""The programs tar, zstd and age open a backup of the center, as the documentation says."""

import subprocess
from pathlib import Path

import pytest

from tests.support.center_archives import SAMPLE_DATABASE, SAMPLE_FILES, SAMPLE_KEY, write_sample

pytestmark = pytest.mark.host


def test_standard_programs_open_the_archive(tmp_path: Path) -> None:
    archive = write_sample(tmp_path)
    (tmp_path / "recovery.key").write_text(f"{SAMPLE_KEY}\n")
    script = (
        f"zstd -t {archive.name} && tar --zstd -xf {archive.name} && "
        "age -d -i recovery.key state.tar.zst.age | tar --zstd -x"
    )
    subprocess.run(["bash", "-o", "pipefail", "-c", script], cwd=tmp_path, check=True)
    assert (tmp_path / "state.db").read_bytes() == SAMPLE_DATABASE
    assert (tmp_path / "cluster.key").read_bytes() == SAMPLE_FILES.cluster_keys
