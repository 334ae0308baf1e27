"""Says which serial numbers of disks and which SMBIOS UUIDs a guest can be given."""

from __future__ import annotations

import re
from typing import Final
from uuid import UUID

from girginosvm.core.host.host_types import ISO_SERIAL, SECOND_ISO_SERIAL, SEED_SERIAL

# libvirt accepts these characters. virtio and SATA show a guest 20 of them.
_SERIAL: Final = re.compile(r"[A-Za-z0-9_.+-]{1,20}")
# Seeds, drives and other disks are recognized by these.
_RESERVED: Final = re.compile(rf"{SEED_SERIAL}.*|{ISO_SERIAL}(-boot)?|{SECOND_ISO_SERIAL}|[0-9a-f]{{8}}-[0-9]{{1,2}}")


def is_usable_serial(text: str) -> bool:
    """Return whether a disk can have this serial number in place of a generated one."""
    return bool(_SERIAL.fullmatch(text)) and not _RESERVED.fullmatch(text)


def parse_uuid(text: str) -> UUID | None:
    """Read 32 hexadecimal digits in any grouping. For SMBIOS, only zeros and only ones mean that there is none."""
    digits = re.sub(r"[\s{}-]", "", text).lower()
    return UUID(digits) if re.fullmatch(r"(?!0{32}|f{32})[0-9a-f]{32}", digits) else None
