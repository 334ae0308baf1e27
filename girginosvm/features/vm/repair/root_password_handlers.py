"""Checks the password for a new VM, and hashes it before the request enters the log."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.repair.root_password_service import WINDOWS_PREFIX

_MIN_CHARACTERS: Final = 8
_MAX_BYTES: Final = 72  # bcrypt reads no more
_MAX_WINDOWS_CHARACTERS: Final = 20  # cloudbase-init refuses more


def hash_password(password: str, user_data: str) -> str:
    """Return the hash for /etc/shadow, or raise Invalid. ``user_data`` is normalized. Run this in a thread."""
    import bcrypt  # these are slow to import, and most VMs have no password

    from girginosvm.hypervisor.cloud_config import sets_passwords
    from girginosvm.hypervisor.user_data import parse_config

    if not password.isprintable() or len(password) < _MIN_CHARACTERS or len(password.encode()) > _MAX_BYTES:
        detail = phrase("the password must have at least 8 characters, at most 72 bytes, and no line break")
    elif user_data and sets_passwords(parse_config(user_data)):
        detail = phrase(
            "the user-data also sets passwords; set the root password in the user-data, or remove the passwords "
            "from the user-data"
        )
    else:
        return bcrypt.hashpw(password.encode(), bcrypt.gensalt()).decode()
    raise Invalid("body-invalid", detail, errors=(field_error("/password", detail),))


def windows_password(password: str) -> str:
    """Return what is stored for the password of Administrator, or raise Invalid."""
    if password.isprintable() and _MIN_CHARACTERS <= len(password) <= _MAX_WINDOWS_CHARACTERS:
        return WINDOWS_PREFIX + password
    detail = phrase("the first password of a Windows guest must have 8 to 20 characters, and no line break")
    raise Invalid("body-invalid", detail, errors=(field_error("/password", detail),))
