"""An empty file of user-data is an accident, such as a template that wrote nothing."""

from pathlib import Path

import pytest

from girginosvm.cli.errors import CliError
from tests.unit.cli.parsing.test_arguments import parse_line


@pytest.mark.parametrize("command", ["vm create a --image b --user-data", "vm cloud-init set a --file"])
@pytest.mark.parametrize("content", [b"", b" \r\n", b"\xef\xbb\xbf"])
def test_empty_file_is_refused(tmp_path: Path, command: str, content: bytes) -> None:
    (tmp_path / "seed").write_bytes(content)
    with pytest.raises(CliError, match="the file is empty"):
        parse_line(f"{command} {tmp_path}/seed")
