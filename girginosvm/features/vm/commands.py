"""Commands that create, delete and adopt VMs."""

from typing import Annotated, Literal

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, FieldError, Invalid, NotFound, SafetyCheckFailed
from girginosvm.core.fields import Name, NameOrId, VmRef, field
from girginosvm.core.host_types import DiskSpec, ObservedNic
from girginosvm.core.messages import event_text
from girginosvm.core.pool_paths import default_format, disk_path
from girginosvm.core.ssh_keys import KEY_HELP, KEY_PATTERN, MAX_KEYS, has_options, parse_authorized_keys
from girginosvm.core.units import MIB
from girginosvm.features.firewall import service as firewalls
from girginosvm.features.image import service as images
from girginosvm.features.network import service as networks
from girginosvm.features.node import service as nodes
from girginosvm.features.node.messages import PlacementMessage
from girginosvm.features.node.placement_types import PlacementRequest, PlacementResult, candidate_result
from girginosvm.features.operation import service as operations
from girginosvm.features.storage import service as storage
from girginosvm.features.vm.desired_state import tap_name
from girginosvm.features.vm.options import VmOptions, store_options
from girginosvm.features.vm.rows import check_name_free, claim_disk, insert_vm
from girginosvm.features.vm.service import (
    OperationStarted,
    disk_bytes,
    firmware_for,
    get_vm,
    group_members_by_node,
    request_change,
    save_placement,
)
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx

Tag = Annotated[
    str,
    field(
        "",
        pattern=r"^[A-Za-z0-9][A-Za-z0-9_.:-]{0,39}$",
        pattern_help="letters, digits and _ . : -, beginning with a letter or digit, at most 40 characters",
    ),
]
# May be a whole authorized_keys file. The log has single lines.
SshKey = Annotated[str, field("", pattern_help=KEY_HELP, pattern=KEY_PATTERN, max_length=64 * 1024)]
# Limits of the encrypted text, which is a third longer than the plain one. Version 1 of the command has the lower one.
_MAX_USER_DATA_CHARS = 160 * 1024
_MAX_USER_DATA_CHARS_V1 = 96 * 1024
_ISO_DISK_GB = 32  # an ISO image does not say how much its system needs


@action(
    "POST /v1/vms",
    cli="vm create",
    permission="vm.create",
    summary="Create a VM from an image",
    audit="create VM {name}",
    response=OperationStarted,
    status=202,
    levels=(1, 2),
    positionals=("name",),
    examples=("girginosvm vm create web01 --image almalinux-10 --vcpu 4 --memory 8192 --disk 80 --network br-vsw",),
)
class CreateVm(Command, frozen=True, kw_only=True):
    """The cluster chooses a node with enough free memory and disk space, unless you name one. That node copies the
    image if it does not have it yet, creates the disk and starts the VM. With an ISO image the disk is empty, 32 GiB
    unless you name a size, and the VM boots from its drive."""

    name: Annotated[
        Name, field("Name of the VM, and host name of the guest. Unique within the project.", form={"group": "what"})
    ]
    image: Annotated[NameOrId, field("Image to create the VM from.", resource="image", form={"group": "what"})]
    vcpu: Annotated[int, field("Number of virtual CPUs.", ge=1, le=512, form={"group": "size"})] = 1
    memory_mb: Annotated[
        int, field("Memory size.", ge=64, le=16 * 1024 * 1024, flag="memory", unit="MiB", form={"group": "size"})
    ] = 1024
    disk_gb: Annotated[
        int,
        field(
            "Size of the first disk; 0: the smallest that the image allows.",
            ge=0,
            le=65536,
            flag="disk",
            unit="GiB",
            form={"group": "size"},
        ),
    ] = 0
    network: Annotated[
        str, field("Network of the first interface.", resource="network", max_length=63, form={"group": "network"})
    ] = "default"
    address: Annotated[
        str,
        field(
            "IPv4 address of the first interface; empty: the next free one.", max_length=15, form={"group": "network"}
        ),
    ] = ""
    address6: Annotated[
        str,
        field("Its IPv6 address or /64; empty: the next free one.", max_length=49, since=2, form={"group": "network"}),
    ] = ""
    firewall: Annotated[
        Literal["auto", "open", "web", "db", "ssh-only", "locked"],
        field("Preset of the firewall; auto: that of the network.", since=2, form={"group": "network"}),
    ] = "auto"
    pool: Annotated[
        str, field("Storage pool for the first disk.", resource="pool", max_length=63, form={"group": "size"})
    ] = "default"
    full_copy: Annotated[
        bool,
        field(
            "Copy the whole image, so that the disk does not need it later. Default: a linked clone; on LVM always "
            "a copy.",
            form={"group": "size"},
        ),
    ] = False
    firmware: Annotated[
        Literal["auto", "bios", "uefi"], field("Firmware; auto: the one that the image needs.", form={"group": "what"})
    ] = "auto"
    ssh_keys: Annotated[
        tuple[SshKey, ...],
        field(
            "SSH public keys for logging in to the guest, in the format of an authorized_keys file.",
            max_length=MAX_KEYS,
            flag="ssh-key",
            form={"group": "guest"},
        ),
    ] = ()
    user_data: Annotated[
        str,
        field(
            "cloud-init user-data: #cloud-config, a script, or another format of cloud-init.",
            max_length=_MAX_USER_DATA_CHARS,
            secret="seal",
            file="user-data",
            form={"group": "guest"},
        ),
    ] = ""
    start: Annotated[bool, field("Start the VM after creating it.", form={"group": "what"})] = True
    project: Annotated[str, field("Project that the VM belongs to.", max_length=63, form={"group": "notes"})] = (
        "default"
    )
    tags: Annotated[
        tuple[Tag, ...],
        field("Tags for searching and filtering.", max_length=32, flag="tag", separated=True, form={"group": "notes"}),
    ] = ()
    notes: Annotated[str, field("Notes, as free text.", max_length=4000, form={"group": "notes"})] = ""
    external_id: Annotated[
        str, field("ID of the VM in another system, such as billing.", max_length=100, form={"group": "notes"})
    ] = ""
    node: Annotated[
        str,
        field(
            "Node to create the VM on; empty: the cluster chooses one.",
            resource="node",
            max_length=63,
            form={"group": "place"},
        ),
    ] = ""
    anti_affinity: Annotated[
        str,
        field(
            "Anti-affinity group: its VMs run on different nodes, and in different failure domains where possible.",
            pattern=r"^([A-Za-z0-9][A-Za-z0-9_.:-]{0,62})?$",
            pattern_help="letters, digits and _ . : -, beginning with a letter or digit, at most 63 characters",
            form={"group": "place"},
        ),
    ] = ""
    anti_affinity_soft: Annotated[
        bool, field("Allow several VMs of the group on one node if no other node is suitable.", form={"group": "place"})
    ] = False

    def validate(self) -> None:
        parse_authorized_keys(self.ssh_keys)

    def needs_version(self) -> int:
        needs_v2 = len(self.user_data) > _MAX_USER_DATA_CHARS_V1 or any(has_options(key) for key in self.ssh_keys)
        return 2 if needs_v2 else 1

    def apply(self, tx: Tx) -> OperationStarted:
        check_name_free(tx, self.project, self.name)
        image = images.get_ready_image(tx, self.image)
        is_iso = images.is_iso(image)
        size = (
            disk_bytes(self.disk_gb or _ISO_DISK_GB, 1)
            if is_iso
            else disk_bytes(self.disk_gb, images.min_disk_gb(image))
        )
        firmware = firmware_for(self.firmware, image)
        pool = storage.pool_capacity(tx, self.pool)
        placement = self._place(tx, pool, size, firmware)
        node, vm = placement.node, tx.new_id()
        disk_format = default_format(pool.path) if tx.version > 1 else "qcow2"
        nic = networks.lease(
            tx, self.network, vm=vm, nic=0, project=self.project, address=self.address, address6=self.address6
        )
        save_placement(tx, vm, node, 1, placement.candidates)
        images.request_copy(tx, self.image, node)
        insert_vm(
            tx,
            vm,
            name=self.name,
            project=self.project,
            node=node,
            generation=1,
            power="on" if self.start else "off",
            vcpu=self.vcpu,
            memory_bytes=self.memory_mb * MIB,
            firmware=firmware,
            image=self.image,
            image_name=image["name"],
            ssh_keys=self.ssh_keys,
            user_data=self.user_data,
            tags=self.tags,
            notes=self.notes,
            external_id=self.external_id,
            created_at_ms=tx.log_time_ms,
            anti_affinity=self.anti_affinity,
            anti_affinity_soft=int(self.anti_affinity_soft),
        )
        tx.insert(
            "vm_disk",
            vm=vm,
            n=0,
            pool=self.pool,
            path=disk_path(pool.path, f"{vm}-0", disk_format),
            format=disk_format,
            size_bytes=size,
            image="" if is_iso else self.image,
            image_format="" if is_iso else image["format"],
            full_copy=int(self.full_copy or disk_format == "raw" or is_iso),
        )
        if is_iso:  # the empty disk cannot boot, so the firmware uses the drive until the system is installed
            store_options(tx, vm, VmOptions(iso=self.image))
        tx.insert("vm_nic", vm=vm, n=0, network=self.network, mac=nic.mac, address=nic.address, tap=tap_name(vm, 0))
        firewalls.apply_preset_to_new_vm(tx, vm, self.firewall, self.network)
        operation = operations.start(
            tx, kind="vm.create", resource="vm", subject_id=vm, name=self.name, node=node, generation=1
        )
        tx.event(
            "vm.created", "vm", vm, event_text("vm.created", name=self.name, image=image["name"]), address=nic.address
        )
        return OperationStarted(vm, operation, node)

    def _place(self, tx: Tx, pool: storage.PoolCapacity, size: int, firmware: str) -> PlacementResult:
        if self.node:
            nodes.get_node(tx, self.node)
        request = PlacementRequest(
            memory_bytes=self.memory_mb * MIB,
            disk_bytes=size,
            pool=pool.name,
            firmware=firmware,
            node=self.node,
            group=self.anti_affinity,
            required=not self.anti_affinity_soft,
            excluded=networks.nodes_without(tx, [self.network]),
        )
        return nodes.place(tx, request, pool.nodes, group_members_by_node(tx, self.project, self.anti_affinity))


@action(
    "DELETE /v1/vms/{vm}",
    cli="vm delete",
    permission="vm.delete",
    summary="Delete a VM; its disks are kept without --purge",
    audit="delete VM {vm}",
    response=OperationStarted,
    status=202,
    destructive=True,
    levels=(1, 2),
    examples=("girginosvm vm delete web01 --purge",),
)
class DestroyVm(Command, frozen=True, kw_only=True):
    """A running VM has to be stopped first, unless you use `--force`. Disks that are kept still use space in their
    pool; `storage disk list` shows them. If the VM's node is unreachable, the VM is deleted when the node is back.
    Until then, `vm start` or `vm stop` cancels the deletion."""

    vm: VmRef
    purge: Annotated[bool, field("Also delete the disks, with all data on them.")] = False
    force: Annotated[bool, field("Delete a running VM, too. It is powered off first.")] = False

    def apply(self, tx: Tx) -> OperationStarted:
        row = get_vm(tx, self.vm)
        report = tx.one("SELECT state FROM vm_found WHERE vm = ?", (self.vm,))
        if not self.force and (row["power"] == "on" or (report and report["state"] == "running")):
            if node := nodes.unreachable_name(tx, row["node"]):
                state = report["state"] if report else "unknown"
                raise Conflict(
                    "vm-running",
                    f"cannot delete VM {row['name']}: its node {node} is unreachable, last known state: {state}",
                    hint=f"use --force to delete it when {node} is back; if that host is lost for good, remove the "
                    f"node with its VMs: girginosvm membership remove {node} --lost",
                )
            raise Conflict(
                "vm-running",
                f"cannot delete VM {row['name']}: it is running",
                hint=f"shut it down first (girginosvm vm stop {row['name']}), or use --force to power it off",
            )
        deletion = "purge" if self.purge else "keep"
        if row["doomed"] == "purge" and not self.purge:
            raise Conflict("vm-doomed", f"VM {row['name']} is already being deleted together with its disks")
        unmanaged_disk = tx.one("SELECT path FROM vm_disk WHERE vm = ? AND pool = '' ORDER BY n LIMIT 1", (self.vm,))
        if self.purge and unmanaged_disk is not None:
            raise SafetyCheckFailed(
                "disk-outside-pools",
                f"cannot delete the disks of VM {row['name']}: it was adopted, and {unmanaged_disk['path']} is outside "
                "all storage pools",
                hint="delete the VM without --purge, then delete its disk files by hand",
            )
        result = request_change(
            tx, row, "vm.destroy", power="off", stop_mode="force", stop_by_ms=tx.log_time_ms, doomed=deletion
        )
        tx.event("vm.destroying", "vm", self.vm, event_text(f"vm.destroying.{deletion}", name=row["name"]))
        return result


@action(
    "POST /v1/vms/{vm}/adopt",
    cli="vm adopt",
    permission="vm.create",
    summary="Manage an existing libvirt VM, without changing it",
    audit="adopt VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(1, 2),
)
class AdoptVm(Command, frozen=True, kw_only=True):
    """`vm list --foreign` shows the VMs that can be adopted. A running VM keeps running. Its disks stay where they are,
    outside all storage pools, and its interfaces get no anti-spoofing filter. Only girginosvm's metadata is added to
    the libvirt domain.

    A VM of this cluster that has returned with a lost node gets its addresses and its anti-spoofing filter back. If
    another VM has one of the addresses by now, the VM is not adopted."""

    vm: Annotated[str, field("UUID of the VM in libvirt.", min_length=36, max_length=36)]
    name: Annotated[str, field("New name of the VM; empty: its name in libvirt.", max_length=63)] = ""
    project: Annotated[str, field("Project that the VM will belong to.", max_length=63)] = "default"
    node: Annotated[
        str,
        field(
            "Node that the VM is on; needed if several nodes have a VM with this UUID.", resource="node", max_length=63
        ),
    ] = ""

    def apply(self, tx: Tx) -> OperationStarted:
        if tx.version > 1 and self.vm != self.vm.lower():  # some tools print UUIDs in capitals
            return msgspec.structs.replace(self, vm=self.vm.lower()).apply(tx)
        row = self._find_unmanaged(tx)
        name = self.name or row["name"]
        try:
            msgspec.convert(name, Name)
        except msgspec.ValidationError as error:
            detail = f"{name!r} is not a valid VM name; choose another one with --name"
            raise Invalid("name-invalid", detail, errors=(FieldError("/name", detail),)) from error
        check_name_free(tx, self.project, name)
        generation = max(1, row["generation"])  # a domain that this cluster has defined continues with its own
        insert_vm(
            tx,
            self.vm,
            name=name,
            project=self.project,
            node=row["node"],
            generation=generation,
            power="on" if row["state"] in ("running", "paused") else "off",
            adopted=1,
            vcpu=row["vcpu"],
            memory_bytes=row["memory_bytes"],
            firmware=row["firmware"],
            created_at_ms=tx.log_time_ms,
        )
        self._insert_devices(tx, row)
        node = nodes.get_node(tx, row["node"])
        reason = candidate_result(row["node"], node["name"], "", PlacementMessage("adopted"))
        save_placement(tx, self.vm, row["node"], generation, (reason,))
        tx.execute("DELETE FROM vm_foreign WHERE node = ? AND id = ?", (row["node"], self.vm))
        operation = operations.start(
            tx, kind="vm.adopt", resource="vm", subject_id=self.vm, name=name, node=row["node"], generation=generation
        )
        tx.event("vm.adopted", "vm", self.vm, event_text("vm.adopted", domain=row["name"], name=name))
        return OperationStarted(self.vm, operation, row["node"])

    def _find_unmanaged(self, tx: Tx) -> Row:
        """The domain to adopt. When two hosts have it they share its disks, or one has a copy. Adopting the wrong one
        would run the VM twice, so the user has to name the node."""
        rows = tx.all("SELECT * FROM vm_foreign WHERE id = ? ORDER BY node", (self.vm,))
        matches = [row for row in rows if self.node in ("", row["node"])]
        if not matches:
            raise NotFound(
                "foreign-missing",
                f"no node has an unmanaged VM with the UUID {self.vm}",
                hint="girginosvm vm list --foreign shows all unmanaged VMs",
            )
        managed = tx.one("SELECT name FROM vm WHERE id = ?", (self.vm,))
        if managed is not None:
            raise Conflict("vm-exists", f"VM {managed['name']} already has the ID {self.vm}")
        if len(matches) > 1:
            names = ", ".join(nodes.get_node(tx, row["node"])["name"] for row in matches)
            detail = f"several nodes have a VM with the UUID {self.vm}: {names}; choose one with --node"
            raise Conflict("foreign-twice", detail)
        return matches[0]

    def _insert_devices(self, tx: Tx, row: Row) -> None:
        disks = msgspec.json.decode(row["disks"], type=tuple[DiskSpec, ...])
        for n, disk in enumerate(disk for disk in disks if disk.path and not disk.read_only):
            claim_disk(
                tx,
                self.vm,
                n,
                disk.path,
                pool="",
                format=disk.format,
                size_bytes=0,
                image="",
                image_format="",
                full_copy=1,
            )
        for n, nic in enumerate(msgspec.json.decode(row["nics"], type=tuple[ObservedNic, ...])):
            taken = tx.one("SELECT name FROM vm_nic JOIN vm ON vm.id = vm_nic.vm WHERE mac = ?", (nic.mac,))
            if taken is not None:
                raise Conflict("mac-taken", f"VM {taken['name']} already has the MAC address {nic.mac}")
            network, address = self._allocate_address(tx, row, n, nic)
            tx.insert(
                "vm_nic",
                vm=self.vm,
                n=n,
                network=network,
                mac=nic.mac,
                address=address,
                tap=nic.tap,
                bridge=nic.bridge,
            )

    def _allocate_address(self, tx: Tx, row: Row, n: int, nic: ObservedNic) -> tuple[str, str]:
        """Network and address of an interface that girginosvm created earlier. It needs both for its anti-spoofing
        filter; other interfaces have none."""
        if not row["generation"] or nic.tap != tap_name(self.vm, n):
            return "", ""
        lease = networks.restore_lease(
            tx, nic.bridge, vm=self.vm, node=row["node"], nic=n, mac=nic.mac, addresses=nic.addresses
        )
        if n == 0:
            firewalls.apply_preset_to_new_vm(tx, self.vm, "auto", lease.network)
        return lease.network, lease.address
