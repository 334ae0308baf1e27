"""The fields that several requests of an import have."""

from collections.abc import Sequence
from typing import Annotated, Final, Literal, Self

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.action import Request
from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import Name, field
from girginosvm.core.texts.messages import MESSAGES, Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.defaults.resolver import Defaults
from girginosvm.state.reader import Reader

ImportRef = Annotated[
    str,
    field("The import, by the name, project/name or ID of its VM.", resource="import", min_length=1, max_length=127),
]
UploadId = Annotated[
    str,
    field(
        "ID of files that were uploaded to this node.",
        pattern=r"^([0-9a-f]{32})?$",
        pattern_help=MESSAGES["wants.upload"],
        max_length=32,
    ),
]
Bandwidth = Annotated[
    int, field("Bandwidth limit for copying over SSH; 0: no limit.", ge=0, le=100_000, flag="bandwidth", unit="MiB/s")
]
Entry = Annotated[str, field("", max_length=300)]
OtherNetwork = Annotated[
    str, field("Network of all interfaces that are not mapped.", resource="network", max_length=63)
]
NetworkMap = Annotated[
    tuple[Entry, ...],
    field(
        "NET=NETWORK: put the interfaces of the source's bridge or port group NET into NETWORK; "
        "NET=none leaves them out.",
        flag="map-network",
        former_flag="map",
        max_length=64,
    ),
]
OtherPool = Annotated[
    str, field("Pool of all disks that are not mapped; empty: the default.", resource="pool", max_length=63)
]
Firewall = Annotated[
    Literal["auto", "open", "web", "db", "ssh-only", "locked"],
    field("Preset of the firewall; auto: the default preset, or else the preset of the network."),
]
Protect = Annotated[bool | None, field("Restart the VM on another node if its host fails.")]
KeepInterfaceNames = Annotated[
    bool, field("Read the network settings of a Linux guest, and write files that keep its interfaces' names.")
]
POOL_MAP_HELP: Final = "STORAGE=POOL: put the disks of the source's storage or datastore STORAGE into POOL."


def invalid_field(name: str, detail: Message) -> Invalid:
    """Return the error for the value of a field."""
    return Invalid("body-invalid", detail, errors=(field_error(f"/{name}", detail),))


def parse_map(name: Literal["networks", "pools"], pairs: Sequence[str], known: Sequence[str] | None) -> dict[str, str]:
    """Return the pairs OLD=NEW of a field in lower case. Raises Invalid, also for an OLD that is not ``known``."""
    mapped: dict[str, str] = {}
    for pair in pairs:
        old, separator, new = (part.strip().casefold() for part in pair.rpartition("="))
        if not (separator and new) or mapped.setdefault(old, new) != new:
            raise invalid_field(name, phrase("expected OLD=NEW, once for each name, and not {value}", value=repr(pair)))
        if known is not None and all(each.casefold() != old for each in known):
            names = ", ".join(sorted(set(filter(None, known)))) or "-"
            detail = phrase("the source has no network {name}; it has: {names}", name=old, names=names)
            if name == "pools":
                detail = phrase("the source has no disk on {name}; it uses: {names}", name=old, names=names)
            raise invalid_field(name, detail)
    return mapped


class SignInFields(Request, frozen=True, kw_only=True):
    """What a node needs to sign in to the host of a source. The secrets never enter the log."""

    host_key: Annotated[
        str,
        field(
            "Fingerprint of the host's SSH key, from `node install --show-host-key`. Any other key is refused.",
            pattern=r"^(SHA256:[A-Za-z0-9+/]{43}=?)?$",
            pattern_help="a fingerprint such as SHA256:... with 43 characters after the colon",
            max_length=51,
        ),
    ] = ""
    password: Annotated[str, field("Password of the user, also for sudo.", max_length=256, secret="hash")] = ""
    private_key: Annotated[
        str, field("Private SSH key of the user.", max_length=16_384, secret="seal", file="private-key")
    ] = ""
    passphrase: Annotated[str, field("Passphrase of the private key.", max_length=256, secret="hash")] = ""


class ImportChoices(msgspec.Struct, frozen=True, kw_only=True):
    """The fields of a request that describe the new VM, with IDs for node, pool and network."""

    name: str
    project: str = "default"
    node: str = ""
    pool: str
    vcpu: int = 0
    memory_mb: int = 0
    disk_gb: int = 0
    firmware: Literal["auto", "bios", "uefi"] = "auto"
    secure_boot: bool | None = None
    tpm: bool | None = None
    os: Literal["auto", "linux", "windows"] = "auto"
    disk_bus: Literal["auto", "virtio", "sata"] = "auto"
    nic_model: Literal["auto", "virtio", "e1000e"] = "auto"
    network: str = ""
    networks: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()
    macs: tuple[str, ...] = ()


class ImportFields(SignInFields, frozen=True, kw_only=True):
    """The fields of an import and of its preview."""

    source: Annotated[
        str,
        field(
            "proxmox://HOST/100, esxi://HOST/PATH.vmx, libvirt://HOST/NAME or ssh://HOST/dev/sda, where HOST is "
            "[USER@]ADDRESS[:PORT]. On the command line also disk files, an OVA or an OVF.",
            max_length=2000,
        ),
    ] = ""
    upload: UploadId = ""
    name: Annotated[Name, field("Name of the new VM. Unique within the project.")]
    project: Annotated[str, field("Project that the VM belongs to.", min_length=1, max_length=63)] = "default"
    node: Annotated[str, field("Node for the VM; empty: the cluster chooses one.", resource="node", max_length=63)] = ""
    pool: OtherPool = ""
    vcpu: Annotated[int, field("Number of virtual CPUs; 0: as the source.", ge=0, le=512)] = 0
    memory_mb: Annotated[
        int, field("Memory size; 0: as the source.", ge=0, le=16 * 1024 * 1024, flag="memory", unit="MiB")
    ] = 0
    disk_gb: Annotated[
        int, field("Size of the first disk; 0: as the source.", ge=0, le=65536, flag="disk", unit="GiB")
    ] = 0
    firmware: Annotated[Literal["auto", "bios", "uefi"], field("Firmware; auto: as the source.")] = "auto"
    secure_boot: Annotated[bool | None, field("Boot only signed systems. Default: as the source.")] = None
    tpm: Annotated[bool | None, field("Add a new, empty TPM 2.0. Default: only if the source has a TPM.")] = None
    os: Annotated[Literal["auto", "linux", "windows"], field("Operating system of the guest; auto: as the source.")] = (
        "auto"
    )
    disk_bus: Annotated[
        Literal["auto", "virtio", "sata"],
        field("Bus of the disks; auto: virtio if the guest has the driver, or virt-v2v can install it."),
    ] = "auto"
    nic_model: Annotated[
        Literal["auto", "virtio", "e1000e"], field("Model of the interfaces; auto: virtio if the guest has the driver.")
    ] = "auto"
    network: OtherNetwork = ""
    networks: NetworkMap = ()
    addresses: Annotated[
        tuple[Entry, ...],
        field(
            "[INTERFACE=]ADDRESS: an IP address that is configured in the guest; auto: a free address "
            "instead of the source's.",
            flag="address",
            separated=True,
            max_length=64,
        ),
    ] = ()
    macs: Annotated[
        tuple[Entry, ...],
        field(
            "[INTERFACE=]MAC: a MAC address to use instead of the source's; auto: a generated address.",
            flag="mac",
            separated=True,
            max_length=64,
        ),
    ] = ()
    bandwidth_mib_s: Bandwidth = 0
    disk_order: Annotated[
        tuple[Entry, ...],
        field(
            "Disks that come first, by their names in the preview. The VM boots from the first.", max_length=64, since=2
        ),
    ] = ()
    skipped_disks: Annotated[
        tuple[Entry, ...],
        field(
            "Disk that is not imported, by its name in the preview.",
            flag="exclude-disk",
            former_flag="skip-disk",
            max_length=64,
            since=2,
        ),
    ] = ()
    pools: Annotated[tuple[Entry, ...], field(POOL_MAP_HELP, flag="map-pool", max_length=64, since=2)] = ()
    firewall: Annotated[Firewall, field("", since=3)] = "auto"
    protect: Annotated[Protect, field("", since=3)] = None
    keep_interface_names: Annotated[KeepInterfaceNames, field("", since=3)] = True

    def with_defaults(self, reader: Reader, actor: Actor) -> Self:
        return msgspec.structs.replace(self, pool=self.pool or Defaults(reader, self.project).require("pool"))

    def disk_choice(self) -> DiskChoice:
        """Return what the request says about the disks of the source."""
        return DiskChoice(order=self.disk_order, skipped=self.skipped_disks)

    def choices(self) -> ImportChoices:
        """Return what the request says about the new VM."""
        return ImportChoices(**{name: getattr(self, name) for name in ImportChoices.__struct_fields__})
