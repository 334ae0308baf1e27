"""Says whether the interfaces of an imported guest keep their names, and what to do if they do not."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from girginosvm.core.converter.guest_jobs import GuestNetwork
from girginosvm.core.converter.source import SourceVm
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.transfer.vm_import.interfaces import source_nics
from girginosvm.state.reader import Reader
from girginosvm.state.versions import since

_PLANNED: Final = phrase(
    "so that the guest's interfaces keep their names, the import writes files into /etc/systemd/network and "
    "/etc/udev/rules.d of the copy, and if needed into /etc/cloud; it also gives the interfaces the fixed addresses "
    "that it finds in the guest; --no-keep-interface-names turns both off"
)
_RENAMED: Final = phrase(
    "Linux may give the interfaces other names, and then does not apply their addresses; if the guest has no network, "
    "put the names from `ip link` into its network settings on the console"
)
_WINDOWS: Final = phrase(
    "Windows takes the interfaces for new ones, and uses DHCP; write down its fixed addresses before the shutdown, "
    "and set them again on the console"
)


@since(level=5, before=lambda reader: False)
def _can_keep_names(reader: Reader) -> bool:
    return True


def first_notes(reader: Reader, source: SourceVm, chosen_os: str, *, keeps_names: bool) -> tuple[Message, ...]:
    """Return the note for a guest that has not been read."""
    if not source_nics(source):
        return ()
    if (source.os if chosen_os == "auto" else chosen_os) == "windows":
        return (_WINDOWS,)
    return (_PLANNED if keeps_names and _can_keep_names(reader) else _RENAMED,)


def current_notes(remarks: Sequence[Message], network: GuestNetwork | None) -> Iterator[Message]:
    """Yield the remarks of an import, with what is known about its guest in the place of the first note."""
    for remark in remarks:
        if remark.code == _PLANNED.code and network and network.state != "pending":
            yield from _found_notes(network)
        else:
            yield remark


def _found_notes(network: GuestNetwork) -> Iterator[Message]:
    for each in (each for each in network.interfaces if each.addresses):
        yield phrase(
            "interface {number} ({name}) has these fixed addresses in the guest: {addresses}",
            number=each.nic,
            name=each.name or each.mac,
            addresses=", ".join(each.addresses),
        )
    if network.files:
        names, files = ", ".join(each.name for each in network.interfaces if each.name) or "-", ", ".join(network.files)
        if network.state == "written":
            yield phrase("the guest keeps the interface names {names}; written: {files}", names=names, files=files)
        else:
            yield phrase(
                "the guest will keep the interface names {names}; to be written after the last pass: {files}",
                names=names,
                files=files,
            )
    yield from network.notes
    if network.state == "failed":
        yield _RENAMED
