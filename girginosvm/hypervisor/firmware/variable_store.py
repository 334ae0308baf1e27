"""Reads the UEFI variables out of the flash image of one firmware build, and writes them into that of another. Pure.

Builds of OVMF differ in the size of their images, but not in the records of the variables. The format is that of
EDK II: a firmware volume (PI specification, volume 3) that begins with a store of authenticated variables
(``VariableFormat.h``). A guest can write anything into its image, so every size is checked.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Final
from uuid import UUID

from girginosvm.core.errors import HostError

UNKNOWN_FORMAT: Final = "the file of the UEFI variables is damaged, or of an unknown format"
_VOLUME: Final = struct.Struct("<40x4s4xH")  # signature, size of the header
_STORE: Final = struct.Struct("<16sI8x")  # signature, size with this header
_VARIABLE: Final = struct.Struct("<HB33xII16s")  # start mark, state, size of the name, size of the data, vendor
_STORE_SIGNATURE: Final = UUID("aaf32c78-947b-439a-a180-2e144ec37792").bytes_le
_START_MARK: Final = 0x55AA
_STATE_OFFSET: Final = 2
# The firmware changes a variable by marking its record as being replaced, and appending a new one.
_ADDED: Final = 0x3F
_BEING_REPLACED: Final = 0x3E
_ERASED: Final = b"\xff"
_UNWRITTEN_SIZE: Final = 0xFFFFFFFF
_ALIGNMENT: Final = 4
_GLOBAL: Final = UUID("8be4df61-93ca-11d2-aa0d-00e098032b8c").bytes_le
_LASTING: Final = 7  # not volatile, and visible to both firmware and system
_ACTIVE: Final = 1
_FILE_NODE, _END_NODE = b"\x04\x04", b"\x7f\xff\x04\x00"
_ENTRY_NUMBER: Final = 0x80  # above those of any template


def read_variables(image: bytes) -> bytes:
    """Return the records of the current variables, sorted, so that equal variables give equal bytes.

    Raises HostError ``uefi-variables-unusable`` for an image of another format."""
    start, end = _find_store(image)
    records: dict[int, dict[bytes, bytes]] = {_ADDED: {}, _BEING_REPLACED: {}}
    for state, key, record in _records(image[start:end]):
        if state in records:
            records[state][key] = record[:_STATE_OFFSET] + bytes([_ADDED]) + record[_STATE_OFFSET + 1 :]
    current = records[_BEING_REPLACED] | records[_ADDED]
    return b"".join(current[key].ljust(_aligned(len(current[key])), _ERASED) for key in sorted(current))


def write_variables(template: bytes, variables: bytes) -> bytes:
    """Return ``template`` with these variables in place of its own, so that a key that the guest has deleted stays so.

    Raises HostError ``uefi-variables-unusable`` if they do not fit."""
    start, end = _find_store(template)
    if len(variables) > end - start:
        detail = f"the UEFI variables need {len(variables)} bytes, and this host's firmware has room for {end - start}"
        raise HostError("uefi-variables-unusable", detail)
    return template[:start] + variables.ljust(end - start, _ERASED) + template[end:]


def with_boot_entry(template: bytes, loader: str) -> bytes:
    """Return the variables of ``template``, with a boot entry for a file such as ``EFI/debian/shimx64.efi``.

    The entry names no disk, so the firmware looks for the file on all of them (UEFI specification, section 3.1.2)."""
    file = _text("\\" + loader.replace("/", "\\"))
    path = _FILE_NODE + struct.pack("<H", 4 + len(file)) + file + _END_NODE
    option = struct.pack("<IH", _ACTIVE, len(path)) + _text(loader.split("/")[1]) + path
    added = _record(f"Boot{_ENTRY_NUMBER:04X}", option) + _record("BootOrder", struct.pack("<H", _ENTRY_NUMBER))
    return read_variables(write_variables(template, read_variables(template) + added))


def _text(text: str) -> bytes:
    return f"{text}\0".encode("utf-16-le")


def _record(name: str, data: bytes) -> bytes:
    header = struct.pack("<HBxI28xII16s", _START_MARK, _ADDED, _LASTING, len(_text(name)), len(data), _GLOBAL)
    record = header + _text(name) + data
    return record.ljust(_aligned(len(record)), _ERASED)


def _find_store(image: bytes) -> tuple[int, int]:
    """Return where the records begin, and where the room for them ends."""
    try:
        volume_signature, offset = _VOLUME.unpack_from(image)
        store_signature, size = _STORE.unpack_from(image, offset)
    except struct.error as error:
        raise _unknown_format() from error
    is_known = (volume_signature, store_signature) == (b"_FVH", _STORE_SIGNATURE)
    if not is_known or not _STORE.size <= size <= len(image) - offset:
        raise _unknown_format()
    return offset + _STORE.size, offset + size


def _unknown_format() -> HostError:
    return HostError("uefi-variables-unusable", UNKNOWN_FORMAT)


def _records(store: bytes) -> Iterator[tuple[int, bytes, bytes]]:
    """Yield the state, the vendor with the name, and all bytes of each record."""
    offset = 0
    while offset + _VARIABLE.size <= len(store):
        mark, state, name_size, data_size, vendor = _VARIABLE.unpack_from(store, offset)
        if mark != _START_MARK:
            return
        name_offset = offset + _VARIABLE.size
        if state == _ERASED[0] or _UNWRITTEN_SIZE in (name_size, data_size):  # a power failure has cut the header off
            offset = name_offset
            continue
        end = name_offset + name_size + data_size
        if end > len(store):
            return
        yield state, vendor + store[name_offset : name_offset + name_size], store[offset:end]
        offset = _aligned(end)


def _aligned(size: int) -> int:
    return size + -size % _ALIGNMENT
