"""Converts the text of an argument to the type of its field."""

from __future__ import annotations

import argparse
import os
import re
from collections.abc import Callable
from typing import Any, Final

from girginosvm.cli.commands import CommandField
from girginosvm.cli.parsing import secret_input
from girginosvm.core.parsing.durations import UnclearDuration, read_duration
from girginosvm.core.parsing.text import NotText, decode_key_file, decode_text, parse_choice
from girginosvm.core.parsing.units import GIB, MIB, parse_rate_mib_s, parse_size, parse_whole_number

_UNITS: Final = {"MiB": MIB, "GiB": GIB}
_MAX_GZIP_BYTES: Final = MIB
_MAX_IMAGE_BYTES: Final = MIB // 2
_KEY_FILES: Final = ("ca-cert", "cert", "key", "private-key")


def is_secret(field: CommandField) -> bool:
    is_one_line = field.get("secret") == "seal" and not field.get("file")
    return field.get("secret") == "hash" or is_one_line or bool(field.get("sensitive"))


def converter(field: CommandField) -> Callable[[str], Any]:
    """Return the function that converts an argument to the field's type. argparse shows the errors that it raises."""

    def convert(text: str) -> Any:
        try:
            return _convert(field, text)
        except OSError as error:
            raise argparse.ArgumentTypeError(f"cannot read {text}: {error.strerror}") from error
        except NotText as error:
            raise argparse.ArgumentTypeError(f"{text} is {error}") from error
        except ValueError as error:
            raise argparse.ArgumentTypeError(str(error)) from error

    return convert


def _convert(field: CommandField, text: str) -> Any:
    field_type = field.get("item") or field["type"]
    if field.get("file") == "logo":
        return _read_image(text)
    if field.get("file") == field["flag"] and field["flag"] in _KEY_FILES:
        return secret_input.read_file(text, decode_key_file)
    if field.get("file") == field["flag"]:
        document = _read_document(text)
        if field["name"] == "user_data" and not document.strip():
            raise ValueError("the file is empty; user-data that does nothing is the line #cloud-config")
        return document
    if field["flag"] == "ceph-monitors" and _names_file(text):
        return secret_input.read_file(text, _decode_configuration)
    if any("\ud800" <= letter <= "\udfff" for letter in text):
        raise ValueError("the text does not match the encoding of this terminal")
    if (choices := field.get("choices")) and parse_choice(text, choices) in choices:
        return parse_choice(text, choices)
    if field.get("unit") in _UNITS:
        return parse_size(text, _UNITS[field["unit"]])
    if field.get("unit") == "MiB/s":
        return parse_rate_mib_s(text)
    if field.get("unit") == "seconds":
        return read_duration(text).seconds
    if field_type == "int":
        return parse_whole_number(text.strip("% ") if field["name"].endswith("percent") else text)
    if (field["name"], field["flag"]) == ("rules", "rule"):
        return _parse_rule(text)
    if field_type == "json":
        import json  # rarely needed

        return json.loads(text)
    if field.get("secret") or field.get("sensitive"):
        return text
    text = text.strip()
    return text.rstrip("/") or text if field["flag"] == "path" else text  # shells complete a directory with a slash


def _names_file(text: str) -> bool:
    """Return whether a value that may list hosts is a path. A file that is only named like a host does not count."""
    if text == "-" or re.fullmatch(r"[/~].*|\.\.?/.*|[^\n=#]*\.(conf|cfg)", text, re.IGNORECASE):
        return True
    return ("/" in text or ".conf" in text or text.endswith(".txt")) and os.path.isfile(text)


def _decode_configuration(data: bytes) -> str:
    """Only the comments of such a file have other letters than those of ASCII, so their encoding does not matter."""
    try:
        text = decode_text(data)
    except NotText:
        text = decode_text(data.decode("ascii", "replace").encode())
    if not text.strip():
        raise ValueError("the file is empty")
    return text


def _parse_rule(text: str) -> dict[str, str]:
    """Read a firewall rule as the node reads those in a file."""
    from girginosvm.core.parsing.documents import parse_document  # both are slow to import
    from girginosvm.core.parsing.rule_fields import read_rule

    return read_rule(parse_document(text))


def _read_document(name: str) -> str:
    """Return the text of a file. A gzip file is returned in base64, which the node unpacks."""
    try:
        return secret_input.read_file(name)
    except NotText:
        with open(os.path.expanduser(name), "rb") as file:
            data = file.read(_MAX_GZIP_BYTES)
        if not data.startswith(b"\x1f\x8b"):
            raise
        import base64  # rarely needed

        return base64.b64encode(data).decode()


def _read_image(name: str) -> str:
    """Return an image file in base64. Of a larger one, enough is sent for the node to say that it is too large."""
    import base64  # rarely needed

    with open(os.path.expanduser(name), "rb") as file:
        data = file.read(_MAX_IMAGE_BYTES)
    if not data:
        raise ValueError("the file is empty")
    return base64.b64encode(data).decode()


def parse_seconds(text: str) -> float:
    """Parse a duration such as ``30``, ``5m`` or ``1h30m``. A single number keeps its fraction: ``0.25``."""
    single = re.fullmatch(r"([0-9]{1,9}(?:\.[0-9]{0,20})?|\.[0-9]{1,20}) ?([smh]?)", text.strip().lower())
    try:
        seconds = float(single[1]) * read_duration(f"1{single[2]}").seconds if single else read_duration(text).seconds
    except UnclearDuration as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    except ValueError:
        seconds = -1
    if not 0 <= seconds < 1e9:
        raise argparse.ArgumentTypeError(f"{text[:64]!r} is not a duration (examples: 30, 5m, 1h)")
    return seconds
