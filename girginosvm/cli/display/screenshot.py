"""Writes the image of `ha explain --screenshot` and similar commands."""

import base64
import os

from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import usage_error
from girginosvm.core.texts.command_names import shown_name


def write_screenshot(encoded: str, console: Console, command: str = "ha screenshot") -> None:
    """Write an image in Base64 to the standard output as a file. Raises CliError if that is a terminal."""
    if console.stdout_is_tty:
        hint = f"girginosvm {shown_name(command)} {'BACKUP' if 'backup' in command else 'VM'} > screen.png"
        raise usage_error("a PNG image cannot be shown in a terminal", hint)
    with os.fdopen(console.stdout.fileno(), "wb", closefd=False) as file:
        file.write(base64.b64decode(encoded))
