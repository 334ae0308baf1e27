"""The settings of a node: ``/etc/girginosvm/girginosvm.toml``, overridden by ``GIRGINOSVM_*``. Read once at start."""

from __future__ import annotations

import ipaddress
import re
import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Any, Final, Literal, get_args, get_origin, get_type_hints

import msgspec

from girginosvm.core.errors import FieldError, Invalid
from girginosvm.core.logger import Level
from girginosvm.core.parsing import text
from girginosvm.core.parsing.durations import read_duration
from girginosvm.core.parsing.units import MIB, parse_dead_after_ms, parse_size, parse_whole_number

Port = Annotated[int, msgspec.Meta(ge=1, le=65_535)]
Days = Annotated[int, msgspec.Meta(ge=0, le=36_500)]
KVM_TEST_TIMEOUT_S: Final = 5
_ALL_ADDRESSES: Final = "0.0.0.0"


class Settings(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Settings of one process. All paths are below ``root``."""

    root: str = "/"
    node_name: str = ""  # empty: the host's name
    bind: str = _ALL_ADDRESSES
    port: Port = 1996
    # The IP address at which other nodes reach this one; empty: the first address of the host.
    address: str = ""
    raft_port: Port = 1995
    # The IP address of this host in a separate network for replicated disks; empty: none.
    replication_address: str = ""
    # The network over which VMs leave this node. It is that of the cluster if the target does not answer on the other.
    migration_network: Literal["cluster", "replication"] = "cluster"
    # The resync of a disk keeps the first rate while its guest is busy, and never exceeds the second one.
    resync_min_mib_s: Annotated[int, msgspec.Meta(ge=1, le=4096)] = 20
    resync_max_mib_s: Annotated[int, msgspec.Meta(ge=1, le=4096)] = 100
    # The ports between nodes accept the addresses of members only.
    members_only: bool = True
    # Where a center answers a CA that issues a certificate. CAs connect to port 80 (RFC 8555, 8.3), which may be
    # forwarded.
    acme_port: Port = 80
    # Where a center serves the tenant portal, whose process may not open a port below 1024. Empty: as ``bind``.
    portal_bind: str = ""
    portal_port: Annotated[int, msgspec.Meta(ge=1024, le=65_535)] = 1998
    # A witness votes and keeps the log, so that two hosts survive the loss of one. It has no VMs and no libvirt.
    witness: bool = False
    # The network card that carries VLANs and routed addresses; empty: that of the default route.
    uplink: str = ""
    # Tracked connections that one interface of a VM may open; 0: no limit.
    max_connections: Annotated[int, msgspec.Meta(ge=0, le=2**22)] = 65_536
    libvirt_uri: str = "qemu:///system"
    # A node that has had KVM may emulate its VMs while KVM does not work.
    allow_emulation: bool = False
    # Seconds in which the small guest that tests KVM has to end. With a slower guest, KVM counts as not working.
    kvm_test_timeout: Annotated[int, msgspec.Meta(ge=1, le=120)] = KVM_TEST_TIMEOUT_S
    fake_host: bool = False
    # Mirror of the image catalogue, and the file with its trust key; empty: none.
    image_mirror: str = ""
    image_trust_key: str = ""
    # Further mirrors and directories that operators may use with --source, separated by commas. Administrators may use
    # others too.
    image_sources: str = ""
    # Without a mirror, administrators may let this node download the images of the built-in list.
    distribution_images: bool = True
    # Stored at first start as an administrator token, which can be revoked.
    token: str = ""
    advertise_panel_token: str = ""
    # Memory that is never given to VMs, in MiB, and the share of the pool `default` that stays free, in percent.
    reserve_memory_mb: Annotated[int, msgspec.Meta(ge=0, le=2**32)] = 512
    reserve_pool_percent: Annotated[int, msgspec.Meta(ge=0, le=90)] = 5
    # Cores that stay with the host and with ordinary VMs, and the tuning of VMs with dedicated ones (VDS plans).
    reserve_cores: Annotated[int, msgspec.Meta(ge=1, le=4096)] = 1
    vds_hugepage_auto_mib: Annotated[int, msgspec.Meta(ge=0, le=2**32)] = 65_536
    vds_numa_nodes_auto: Annotated[int, msgspec.Meta(ge=0, le=16)] = 2
    vds_disk_io: Literal["auto", "io_uring", "native"] = "auto"
    net_vhost: bool = True
    net_rx_queue_size: Literal["256", "512", "1024"] = "1024"
    # Disks on Ceph and thin LVM keep a snapshot between backups, so that these read only what has changed.
    backup_snapshots: bool = True
    # This node keeps a paused QEMU for each protected VM that it would take over.
    ha_warm_standby: bool = True
    # Seconds that guests get when the host shuts down. systemd itself ends a shutdown after 30 minutes.
    shutdown_timeout: Annotated[int, msgspec.Meta(ge=1, le=1500)] = 180
    # Seconds that VMs with high availability get before that, to migrate to their standby nodes; 0: they do not move.
    shutdown_migration_timeout: Annotated[int, msgspec.Meta(ge=0, le=1200)] = 300
    # Size of the journal's files, and the number of entries after which applied files are deleted.
    journal_segment_bytes: Annotated[int, msgspec.Meta(ge=4096, le=2**30)] = 16 * 1024 * 1024
    journal_compact_entries: Annotated[int, msgspec.Meta(ge=1, le=2**31)] = 20_000
    # How long events and completed operations are kept, in days; 0: forever. Used when the cluster is created; later
    # `event retention set` changes it for all nodes.
    event_days: Days = 400
    operation_days: Days = 90
    # The number of daily backups of the center that a voting node keeps; 0: it makes none. After its start, it makes
    # none for so many seconds.
    center_backup_keep: Annotated[int, msgspec.Meta(ge=0, le=365)] = 14
    center_backup_delay: Annotated[int, msgspec.Meta(ge=0, le=86_400)] = 1800
    # High availability. A value that is changed on one node becomes the cluster's (``features/ha/failover/policy.py``).
    ha_vm_live: bool = False
    stale_after: Annotated[int, msgspec.Meta(ge=10, le=3600)] = 20
    ha_dead_after: str = ""  # such as 800ms, or off; empty: the default of the cluster
    ha_flap_threshold: Annotated[int, msgspec.Meta(ge=1, le=1000)] = 3
    ha_flap_cooldown: Annotated[int, msgspec.Meta(ge=1, le=30 * 86_400)] = 3600
    ha_global_max_per_min: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 10
    quorum_required: bool = True
    log_level: Level = "info"

    def allowed_image_sources(self) -> tuple[str, ...]:
        """Return the mirror and the further sources, which every operator may use."""
        named = (self.image_mirror, *(part.strip() for part in self.image_sources.split(",")))
        return tuple(filter(None, named))

    def path(self, *parts: str) -> Path:
        """Return ``/var/lib/girginosvm/<parts>`` below the root."""
        return Path(self.root, "var/lib/girginosvm", *parts)

    def runtime_path(self, *parts: str) -> Path:
        """Return ``/run/girginosvm/<parts>`` below the root."""
        return Path(self.root, "run/girginosvm", *parts)


_PREFIX: Final = "GIRGINOSVM_"
# Variables with our prefix that are not settings of a node.
_OTHER_VARIABLES: Final = frozenset({"API", "API_TOKEN", "API_CA", "CONSOLE_ESCAPE", "SOCKET", "ROOT"})
_FAILPOINT_PREFIX: Final = "POINTS_"
# Documented variables of features that do not exist yet. They cause a warning instead of an error. Move them to
# ``Settings`` with the feature.
UNUSED_SETTINGS: Final = frozenset({"center_public_url"})
_BOOLEANS: Final = {
    "true": True,
    "yes": True,
    "on": True,
    "1": True,
    "false": False,
    "no": False,
    "off": False,
    "0": False,
}
_HOST_NAME: Final = re.compile(r"([A-Za-z0-9-]+\.)*[A-Za-z0-9-]*[A-Za-z][A-Za-z0-9-]*")
_CARD_NAME: Final = re.compile(r"[A-Za-z0-9_.-]{0,15}")
# An empty variable is mostly an accident. For these it must not replace the file's value by "all" or "any".
_NOT_RESET_BY_VARIABLE: Final = ("bind", "libvirt_uri")
_SIZE_SUFFIXES: Final = ("_mb", "_mib", "_bytes")
# These are in seconds.
_DURATIONS: Final = (
    "stale_after",
    "ha_flap_cooldown",
    "shutdown_timeout",
    "shutdown_migration_timeout",
    "center_backup_delay",
    "kvm_test_timeout",
)
_TYPES: Final = get_type_hints(Settings, include_extras=True)


class LoadedSettings(msgspec.Struct, frozen=True):
    """The settings, and where each one comes from unless it is a default.

    ``unused`` contains the given settings that this release does not use, with their sources.
    """

    settings: Settings
    sources: dict[str, str]
    unused: dict[str, str]  # source by name


def settings_path(root: str) -> Path:
    """Return the path of the settings file of the node below ``root``. The file may be missing."""
    return Path(root, "etc/girginosvm/girginosvm.toml")


def load(root: str, environment: Mapping[str, str], **overrides: Any) -> Settings:
    """Return the settings of the node below ``root``. Raises Invalid with every wrong setting and its source."""
    return load_with_sources(root, environment, **overrides).settings


def load_with_sources(root: str, environment: Mapping[str, str], **overrides: Any) -> LoadedSettings:
    """Return the settings together with their sources."""
    given: dict[str, tuple[str, Any]] = {}
    unknown: list[FieldError] = []
    unused: dict[str, str] = {}
    file = settings_path(root)
    for source, name, value in (*_read_file(file), *_read_environment(environment)):
        if name in _TYPES:
            given[name] = (source, value)
        elif name in UNUSED_SETTINGS:
            unused[name] = source
        else:
            unknown.append(
                FieldError(f"/{name}", f"unknown setting {_describe_source(name, source)}{_suggestion(name, source)}")
            )
    if unknown:
        raise Invalid("settings-unknown", "; ".join(error.detail for error in unknown), errors=tuple(unknown))
    given["root"] = ("--root", root)
    # Settings that an option replaces must be valid as well, because the other process does not get the option.
    values = _convert_all(given)
    options = {name: (f"--{name.replace('_', '-')}", value) for name, value in overrides.items() if value is not None}
    values |= _convert_all(options)
    given |= options
    sources = {name: source for name, (source, _) in given.items() if name != "root" or root != "/"}
    return LoadedSettings(Settings(**values), sources, unused)


def _convert_all(given: Mapping[str, tuple[str, Any]]) -> dict[str, Any]:
    """Convert each value to the type of its setting. Raises Invalid with all wrong ones."""
    values: dict[str, Any] = {}
    errors: list[FieldError] = []
    for name, (source, value) in given.items():
        try:
            values[name] = _convert(name, value)
        except ValueError as error:
            errors.append(FieldError(f"/{name}", f"{_describe_source(name, source)} {error}"))
    if errors:
        raise Invalid("settings-invalid", "; ".join(error.detail for error in errors), errors=tuple(errors))
    return values


def _read_file(file: Path) -> list[tuple[str, str, Any]]:
    """Return source, name and value of each setting in the file."""
    try:
        table = tomllib.loads(text.read_text(file))
    except FileNotFoundError:
        return []
    except (OSError, text.NotText) as error:
        raise Invalid("settings-unreadable", f"cannot read {file}: {getattr(error, 'strerror', error)}") from error
    except ValueError as error:  # also a number with thousands of digits
        raise Invalid("settings-unreadable", f"{file} is not valid TOML: {error}") from error
    return [(str(file), key.lower(), value) for key, value in table.items()]


def _read_environment(environment: Mapping[str, str]) -> list[tuple[str, str, Any]]:
    """Return source, name and value of each setting in the environment. Empty numbers and Booleans count as not set."""
    settings = []
    for variable, value in environment.items():
        name = variable.removeprefix(_PREFIX)
        if not variable.startswith(_PREFIX) or name in _OTHER_VARIABLES or name.startswith(_FAILPOINT_PREFIX):
            continue
        value = value.strip()
        if not name.endswith("TOKEN"):  # environment files of containers keep the quotes
            value = re.sub(r"""^(["'])(.*)\1$""", r"\2", value)
        if value or (_TYPES.get(name.lower()) is str and name.lower() not in _NOT_RESET_BY_VARIABLE):
            settings.append((variable, name.lower(), value))
    return settings


def _describe_source(name: str, source: str) -> str:
    """Return the setting and its source for a message."""
    return source if source.startswith((_PREFIX, "--")) else f"{name} in {source}"


def _suggestion(name: str, source: str) -> str:
    """Return a hint with the most similar setting, written as in the source, or an empty string."""
    import difflib  # only for a mistake

    close = difflib.get_close_matches(
        name, [name for name in (*_TYPES, *UNUSED_SETTINGS) if name != "root"], n=1, cutoff=0.75
    )
    if not close:
        return ""
    return f" (did you mean {f'{_PREFIX}{close[0].upper()}' if source.startswith(_PREFIX) else close[0]}?)"


def _convert(name: str, value: Any) -> Any:
    """Return the value in the type of its setting. Raises ValueError with the expected value."""
    kind = _TYPES[name]
    converted: Any
    bounds = next((part for part in get_args(kind) if isinstance(part, msgspec.Meta)), None)
    if kind is bool:
        expected, converted = "true or false", _BOOLEANS.get(text.fold_case(str(value)))
    elif get_origin(kind) is Literal:
        expected, word = f"one of {', '.join(get_args(kind))}", text.fold_case(str(value))
        converted = word if word in get_args(kind) else None
    elif bounds is not None and isinstance(bounds.ge, int) and isinstance(bounds.le, int):
        expected, number = f"a whole number from {bounds.ge} to {bounds.le}", _to_int(name, value)
        if name in _DURATIONS:
            longest = f"{bounds.le // 3600}h" if bounds.le >= 3600 else f"{bounds.le // 60}m"
            expected = f"a duration from {bounds.ge}s to {longest}"
        converted = number if number is not None and bounds.ge <= number <= bounds.le else None
    elif name in ("address", "portal_bind", "replication_address"):
        expected, converted = "an IP address such as 192.0.2.1", _to_address(value)
    elif name == "bind":
        expected, converted = "an IP address of this host, or 0.0.0.0 for all addresses", _to_address_or_name(value)
    elif name == "ha_dead_after":
        expected, converted = "a duration from 500ms to 1h with its unit, or off", _to_dead_after(value)
    elif name == "uplink":
        is_name = isinstance(value, str) and _CARD_NAME.fullmatch(value.strip())
        expected, converted = "the name of a network card, such as eth0", value.strip() if is_name else None
    else:  # no path or address can contain a null character
        expected, converted = "text", value.strip() if isinstance(value, str) and "\0" not in value else None
    if converted is None:
        was = "" if name.endswith("token") else f", not {value!r}"
        raise ValueError(f"must be {expected}{was}")
    return converted


def _to_int(name: str, value: Any) -> int | None:
    if isinstance(value, str):
        try:
            if name.endswith(_SIZE_SUFFIXES):
                return parse_size(value, 1 if name.endswith("_bytes") else MIB)
            return read_duration(value).seconds if name in _DURATIONS else parse_whole_number(value)
        except ValueError:
            return None
    if isinstance(value, float) and value.is_integer():
        return int(value)
    return value if isinstance(value, int) and not isinstance(value, bool) else None


def _to_dead_after(value: Any) -> str | None:
    duration = str(value).strip()
    try:
        if duration:
            parse_dead_after_ms(duration)
    except ValueError:
        return None
    return duration


def _to_address(value: Any) -> str | None:
    if not isinstance(value, str):
        return None
    try:
        address = re.sub(r"^\[(.*:.*)\]$", r"\1", value.strip())  # IPv6 as it is in a URL
        return str(ipaddress.ip_address(address)) if address else ""
    except ValueError:
        return None


def _to_address_or_name(value: Any) -> str | None:
    """Return an IP address, or a host name that may resolve to one. Empty text stands for all addresses."""
    address = _to_address(value)
    is_name = address is None and isinstance(value, str) and _HOST_NAME.fullmatch(value.strip())
    if is_name:
        return str(value.strip())
    return _ALL_ADDRESSES if address == "" else address
