"""The persistent reservations of a fake LUN, by the rules of Linux's target LIO."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.storage.lun import RESERVATION_TYPE

REGISTRANTS_ONLY: Final = 5  # the type of reservation that ends when its holder unregisters


class Nexus(msgspec.Struct, frozen=True, array_like=True):
    """One login of a host at one port of the array. The array cannot tell two hosts with one initiator name apart."""

    initiator: str
    port: int
    login: int


class Registration(msgspec.Struct, array_like=True):
    """It outlasts its login."""

    nexus: Nexus
    key: str


class Reservations(msgspec.Struct, kw_only=True, omit_defaults=True):
    """Without a reservation, ``type`` is 0 and each host can write."""

    registrations: list[Registration] = []
    type: int = 0
    holder: Nexus | None = None
    outlasts_power: bool = False  # APTPL; the last registration decides for all

    def key_of(self, nexus: Nexus) -> str:
        """Return the key of exactly this login, or an empty text."""
        return next((each.key for each in self.registrations if each.nexus == nexus), "")

    def all_keys(self) -> tuple[str, ...]:
        """Return one key for each registration, sorted."""
        return tuple(sorted(each.key for each in self.registrations))

    def allows_write(self, nexus: Nexus) -> bool:
        """A registration also serves later logins at its port, except that of the holder."""
        if not self.type or self.key_of(nexus):
            return True
        same_port = [
            each.nexus
            for each in self.registrations
            if (each.nexus.initiator, each.nexus.port) == (nexus.initiator, nexus.port)
        ]
        return bool(same_port) and self.holder not in same_port

    def register(self, nexus: Nexus, key: str, *, outlasts_power: bool = True) -> None:
        """Register a login, whatever key it has had. The array lets a fenced host do that, too."""
        others = [each for each in self.registrations if each.nexus != nexus]
        self.registrations, self.outlasts_power = [*others, Registration(nexus, key)], outlasts_power

    def unregister(self, nexus: Nexus) -> None:
        """Remove one registration. A reservation of type 7 passes to another one."""
        self.registrations = [each for each in self.registrations if each.nexus != nexus]
        if self.holder == nexus:
            is_kept = self.type == RESERVATION_TYPE and self.registrations
            self.type, self.holder = (self.type, self.registrations[0].nexus) if is_kept else (0, None)

    def reserve(self, nexus: Nexus, reservation_type: int = RESERVATION_TYPE) -> None:
        """Make a reservation, unless there is one."""
        if not self.type and self.key_of(nexus):
            self.type, self.holder = reservation_type, nexus

    def preempt(self, nexus: Nexus, own_key: str, key: str) -> bool:
        """Remove all registrations of ``key`` but that of the sender. Returns False for a reservation conflict."""
        victims = [each.nexus for each in self.registrations if each.key == key and each.nexus != nexus]
        if self.key_of(nexus) != own_key or not victims:
            return False
        self.registrations = [each for each in self.registrations if each.nexus not in victims]
        if self.holder in victims:
            self.holder = nexus
        return True

    def clear(self) -> None:
        """Forget the reservation and all registrations."""
        self.registrations, self.type, self.holder = [], 0, None
