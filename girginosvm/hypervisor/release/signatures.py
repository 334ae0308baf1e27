"""Verifies signatures of releases with ssh-keygen, as the installer does, so that both accept the same keys."""

from __future__ import annotations

import base64
import hashlib
import re
import tempfile
from pathlib import Path
from typing import Final

from girginosvm.core.errors import SafetyCheckFailed
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor import process

# A signature is valid for one of these purposes only.
BUNDLE_NAMESPACE: Final = "girginosvm-bundle"
LIST_NAMESPACE: Final = "girginosvm-releases"
_FINGERPRINT: Final = re.compile(r"SHA256:[A-Za-z0-9+/]{43}")


def fingerprint(public_key: str) -> str:
    """Return the fingerprint of a key in the form "TYPE BASE64". Raises ValueError for another text."""
    digest = hashlib.sha256(base64.b64decode(public_key.strip().partition(" ")[2], validate=True)).digest()
    return "SHA256:" + base64.b64encode(digest).decode().rstrip("=")


async def verify(data: bytes, signature: bytes, *, namespace: str, public_key: str, name: str) -> None:
    """Raise SafetyCheckFailed unless this key has signed ``data``, which messages call ``name``."""
    with tempfile.TemporaryDirectory(prefix="girginosvm-") as directory:
        signature_file, signers = Path(directory, "signature"), Path(directory, "signers")
        signature_file.write_bytes(signature)
        signers.write_text(f"girginosvm {public_key}\n", encoding="utf-8")
        options = ("-n", namespace, "-s", str(signature_file))
        trusted = ("-I", "girginosvm", "-f", str(signers))
        if (await process.run("ssh-keygen", "-Y", "verify", *options, *trusted, stdin=data)).code == 0:
            return
        by_any_key = await process.run("ssh-keygen", "-Y", "check-novalidate", *options, stdin=data)
    signer = _FINGERPRINT.search(by_any_key.out)
    if by_any_key.code != 0 or signer is None:
        raise changed_error(name)
    raise SafetyCheckFailed(
        "release-foreign",
        phrase(
            "{name} is signed with the unknown key {key}, not with the installed key {installed}",
            name=name,
            key=signer[0],
            installed=fingerprint(public_key),
        ),
        hint=phrase("get the release from the publisher of the installed release"),
    )


def changed_error(name: str) -> SafetyCheckFailed:
    """Return the error for a file that is not what its signature says."""
    return SafetyCheckFailed(
        "release-changed",
        phrase("{name} was changed or is incomplete: it does not match its signature", name=name),
        hint=phrase("download the file again"),
    )
