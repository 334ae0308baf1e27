"""Opens and creates a repository: its key files, which hold the master key under the password, and its ``config``."""

from __future__ import annotations

import os
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

import msgspec
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from girginosvm.backup.restic import errors
from girginosvm.backup.restic.crypto import Key
from girginosvm.backup.restic.files import load_file, save_file
from girginosvm.core.backup.destinations import FileMissing, Store
from girginosvm.core.texts.phrases import phrase

_FORMAT: Final = 2
_POLYNOMIAL: Final = "25b468838dcb75"  # restic demands an irreducible one; our chunks do not depend on it
# The password is a random key of 256 bits. A slow derivation would protect nothing, and delay every backup.
_SCRYPT_N, _SCRYPT_R, _SCRYPT_P = 4096, 8, 1
# A key file is not authenticated before scrypt has run, so its parameters are limited.
_MAX_SCRYPT_BYTES: Final = 128 << 20
_MAX_SCRYPT_P: Final = 64
_MAX_KEY_FILE_BYTES: Final = 1 << 16
_KEY_COPIES: Final = 2  # with one, a changed byte in a small file would cost all backups


class _KeyFile(msgspec.Struct):
    kdf: str
    N: int
    r: int
    p: int
    salt: bytes
    data: bytes
    created: str = ""
    hostname: str = ""
    username: str = ""


class _MacKey(msgspec.Struct):
    k: bytes
    r: bytes


class _MasterKey(msgspec.Struct):
    mac: _MacKey
    encrypt: bytes


class _Config(msgspec.Struct):
    version: int
    id: str
    chunker_polynomial: str


def open_repository(store: Store, password: str) -> Key:
    """Return the master key of a repository. The ``config`` is not needed to read, and may be damaged."""
    keys, broken = _read_key_files(store, password)
    if keys:
        return keys[0]
    raise errors.file_changed("keys", broken[0]) if broken else errors.file_missing("keys", "*")


def prepare_repository(store: Store, password: str) -> Key:
    """Return the master key of a repository, after creating what it lacks.

    That completes a creation that was interrupted, and replaces a damaged key file or ``config``. At an append-only
    destination the damaged files stay: only restic needs the ``config``, and a backup is worth more than none.
    """
    keys, broken = _read_key_files(store, password)
    if not keys and (store.list("snapshots") or store.list("index")):
        return open_repository(store, password)
    if not keys:
        store.create()
    key = keys[0] if keys else Key.from_bytes(os.urandom(64))
    for _ in range(_KEY_COPIES - len(keys)):
        save_file(store, "keys", _make_key_file(key, password))
    for name in broken if store.mode == "normal" else ():
        store.delete("keys", name)
    _ensure_config(store, key)
    return key


def _ensure_config(store: Store, key: Key) -> None:
    try:
        plain = key.unseal(store.load("config", ""))
    except FileMissing:
        plain = None
    else:
        if plain is None:
            if store.mode != "normal":
                return
            store.delete("config", "")
    if plain is None:
        store.save("config", "", key.seal(msgspec.json.encode(_Config(_FORMAT, os.urandom(32).hex(), _POLYNOMIAL))))
    elif (version := msgspec.json.decode(plain, type=_Config).version) != _FORMAT:
        raise errors.damaged(phrase("its repository has format {version} instead of 2", version=version))


def _read_key_files(store: Store, password: str) -> tuple[list[Key], list[str]]:
    """Return the master key from each file that the password opens, and the names of the damaged files."""
    keys, broken = [], []
    files = store.list("keys")
    for name, size in sorted(files.items()):
        data = load_file(store, "keys", name) if size <= _MAX_KEY_FILE_BYTES else None
        if data is None:
            broken.append(name)
        elif key := _open_key_file(data, password):
            keys.append(key)
    if not keys and len(broken) < len(files):
        raise errors.wrong_key()
    if len(set(keys)) > 1 and store.mode != "normal":
        # Whoever may add files must not lock the backups away with a key file. No repair runs here, which would take
        # the packs of the other key for damaged.
        with suppress(FileMissing):
            config = store.load("config", "")
            keys = [key for key in keys if key.unseal(config) is not None] or keys
    if len(set(keys)) > 1:
        raise errors.damaged(phrase("its repository has key files of another repository"))
    return keys, broken


def _open_key_file(data: bytes, password: str) -> Key | None:
    try:
        file = msgspec.json.decode(data, type=_KeyFile)
        if file.kdf != "scrypt" or 128 * file.N * file.r > _MAX_SCRYPT_BYTES or file.p > _MAX_SCRYPT_P:
            return None
        plain = _derive(password, file.salt, file.N, file.r, file.p).unseal(file.data)
    except msgspec.DecodeError, ValueError, OverflowError, MemoryError:
        return None
    if plain is None:
        return None
    master = msgspec.json.decode(plain, type=_MasterKey)
    return Key(master.encrypt, master.mac.k, master.mac.r)


def _make_key_file(key: Key, password: str) -> bytes:
    salt = os.urandom(64)
    master = msgspec.json.encode(_MasterKey(_MacKey(key.mac_k, key.mac_r), key.encryption))
    sealed = _derive(password, salt, _SCRYPT_N, _SCRYPT_R, _SCRYPT_P).seal(master)
    created = datetime.now(UTC).isoformat()
    return msgspec.json.encode(_KeyFile("scrypt", _SCRYPT_N, _SCRYPT_R, _SCRYPT_P, salt, sealed, created))


def _derive(password: str, salt: bytes, n: int, r: int, p: int) -> Key:
    return Key.from_bytes(Scrypt(salt, 64, n, r, p).derive(password.encode()))
