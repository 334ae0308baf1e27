"""Decoding of text files, and comparison without regard to case."""

from pathlib import Path

import pytest

from girginosvm.core.parsing import text

TURKISH = 'node_name = "şişli"\n'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_read_text_accepts_encodings_and_line_ends(encoding: str, end: str, tmp_path: Path) -> None:
    file = tmp_path / "f"
    file.write_bytes(TURKISH.replace("\n", end).encode(encoding))
    assert text.read_text(file) == TURKISH


def test_decode_text_accepts_both_utf_16_byte_orders() -> None:
    assert text.decode_text(b"\xfe\xff" + TURKISH.encode("utf-16-be")) == TURKISH
    assert text.decode_text(b"") == ""


@pytest.mark.parametrize("data", [b"secret\xfe", "secret".encode("utf-16-le"), b"\xff\xfes", b"secret\0"])
def test_decode_text_does_not_repeat_invalid_data(data: bytes) -> None:
    with pytest.raises(text.NotText, match="save it as UTF-8") as caught:
        text.decode_text(data)
    assert "secret" not in repr(caught.value)
    assert caught.value.__cause__ is None


def test_read_text_rejects_directory_and_device(tmp_path: Path) -> None:
    with pytest.raises(IsADirectoryError):
        text.read_text(tmp_path)
    with pytest.raises(text.NotText, match="larger than 64 MiB"):
        text.read_text("/dev/zero")


def test_fold_case_handles_turkish_letters() -> None:
    assert {text.fold_case(word) for word in ("info", "INFO", "İNFO", "ınfo", " Info\n")} == {"info"}


def test_strip_accents_keeps_base_letters() -> None:
    assert [text.strip_accents(word) for word in ("Şişli", "İSTANBUL", "Iğdır", "Köln-2")] == [
        "sisli",
        "istanbul",
        "igdir",
        "koln-2",
    ]


@pytest.mark.parametrize("typed", ["ADMİN@Example.org", "ADMIN@EXAMPLE.ORG ", "admın@example.org", "admin@example.org"])
def test_lowercase_email_handles_turkish_letters(typed: str) -> None:
    assert text.lowercase_email(typed) == "admin@example.org"
