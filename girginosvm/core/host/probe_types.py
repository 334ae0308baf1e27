"""Data types of the probe of guests, which the feature and the drivers share."""

import msgspec


class ProbedInterface(msgspec.Struct, frozen=True, kw_only=True):
    """An interface of a running VM whose guest is probed.

    ``port`` is the TCP port; with 0 the guest is only asked for its MAC address, so that it sends a frame.
    ``addresses`` are the guest's IP addresses, as far as the cluster assigns them. ``gateway`` is that for IPv4.
    ``subnet`` is the first address of an IPv4 network without a gateway, whose guests can answer no other network.
    """

    vm: str
    tap: str
    mac: str
    port: int
    addresses: tuple[str, ...] = ()
    gateway: str = ""
    subnet: str = ""


class GuestActivity(msgspec.Struct, frozen=True, kw_only=True):
    """Values that only a working guest changes. ``memory_report_s``: when its kernel last reported on its memory."""

    sent_frames: int = 0
    disk_requests: int = 0
    memory_report_s: int = 0


class IsolatedNic(msgspec.Struct, frozen=True, kw_only=True):
    """An interface that is in no network. Its frames go to the Unix socket ``socket``, and nowhere else.

    ``addresses`` are the IP addresses at which the guest is expected. ``gateway`` is set if the guest's IPv4 subnet has
    no room for a neighbour.
    """

    mac: str
    socket: str
    is_connected: bool = True
    addresses: tuple[str, ...] = ()
    gateway: str = ""


class NicAnswers(msgspec.Struct, frozen=True, kw_only=True):
    """What a guest has shown on an isolated interface. ``addresses`` may include some that were not expected."""

    addresses: tuple[str, ...] = ()
    has_ssh: bool = False
    asks_dhcp: bool = False
