"""An empty file of user-data is an accident when a VM is created, and the way to remove user-data later."""

from pathlib import Path

import pytest

from girginosvm.cli.errors import CliError
from tests.unit.cli.parsing.test_arguments import parse_line


@pytest.mark.parametrize("content", [b"", b" \r\n", b"\xef\xbb\xbf"])
def test_empty_file_is_refused_for_a_new_vm(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "seed").write_bytes(content)
    with pytest.raises(CliError, match="the file is empty"):
        parse_line(f"vm create a --image b --user-data {tmp_path}/seed")


def test_empty_file_removes_stored_user_data(tmp_path: Path) -> None:
    (tmp_path / "seed").touch()
    assert parse_line(f"vm cloud-init set a --file {tmp_path}/seed").parameters["user_data"] == ""
