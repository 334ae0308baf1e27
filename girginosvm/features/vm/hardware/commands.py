"""The command that changes the settings of a VM."""

from collections.abc import Callable
from functools import partial
from typing import Annotated, Any, Final, Literal

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid
from girginosvm.core.fields import Name, VmRef, field
from girginosvm.core.host.host_types import DiskBus, GuestOs, NicModel
from girginosvm.core.host.processor_types import has_nesting
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.vm_external_ids import require_free_external_id
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.cluster.processor.compatibility import ProcessorSettings
from girginosvm.features.cluster.processor.nesting import default_nesting, nesting_of
from girginosvm.features.cluster.processor.pinning_service import find_pinning
from girginosvm.features.replication.firmware.uefi_service import forget_variables
from girginosvm.features.replication.protection import wishes
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.reserve.service import keeping_reserve
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.image.ownership import require_usable_in
from girginosvm.features.storage.image.windows_drivers import find_driver_iso
from girginosvm.features.vm.disk_change.service import require_reachable_standby
from girginosvm.features.vm.hardware import boot_settings, legacy
from girginosvm.features.vm.hardware.group_change import change_group
from girginosvm.features.vm.hardware.growth import predict_growth
from girginosvm.features.vm.hardware.plan_change import (
    limits_of_provider,
    rebook,
    with_new_nesting,
    without_deleted_plan,
)
from girginosvm.features.vm.hardware.plan_service import Plan, get_plan
from girginosvm.features.vm.hardware.project_change import (
    check_project_change,
    leave_former_customer,
    warnings_after_move,
)
from girginosvm.features.vm.order.addresses import assign_missing
from girginosvm.features.vm.passthrough.service import change_plan
from girginosvm.features.vm.placement_rule.checks import keeping_rules
from girginosvm.features.vm.start_order.plan import MAX_AWAITED
from girginosvm.features.vm.start_order.service import replace_links
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.capacity import book_guest, booked_size, require_capacity, require_cpus
from girginosvm.features.vm.vm.desired_state import VmSize
from girginosvm.features.vm.vm.new_hardware import GROUP_PATTERN, GROUP_PATTERN_HELP, Tag
from girginosvm.features.vm.vm.options import OPTIONS, VmOptions, get_options, platform_of, store_options
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.requirements import missing_firmware, require_firmware, require_uefi
from girginosvm.features.vm.vm.rows import check_name_free
from girginosvm.features.vm.vm.service import get_vm, set_desired
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# These settings change nothing on the host.
_LABELS: Final = frozenset(
    {"name", "tags", "notes", "external_id", "project", "anti_affinity", "anti_affinity_soft", "delete_protection"}
    | {"start_after", "protect"}
)
_LIMITS: Final = ("disk_iops", "disk_mib_s", "network_mbit_s")
GroupName = Annotated[str, field("Anti-affinity group.", pattern=GROUP_PATTERN, pattern_help=GROUP_PATTERN_HELP)]


class VmChanged(msgspec.Struct, frozen=True, omit_defaults=True):
    """``operation`` is empty if the VM's node has nothing to do. ``restart_needed``: the running guest gets a part of
    the change only with `vm reboot`, or at its next start. ``warnings``: what is left to do when the VM has left a
    customer."""

    vm: str
    restart_needed: bool
    operation: str = ""
    warnings: tuple[str, ...] = ()


class ApplyOptions(tasks.Task, frozen=True, kw_only=True):
    """Gives a running VM new limits or another ISO image. The options are stored only when the VM has them."""

    kind = "vm.set"
    runs_beside_backup = True
    is_cancellable = True

    options: VmOptions

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        # A change of customer may have ended the trunks meanwhile.
        store_options(tx, vm.id, self.options.taking(["trunks"], get_options(tx, vm.id)))
        return True


class GrowGuest(ApplyOptions, frozen=True, kw_only=True):
    """Also adds vCPUs and memory. The VM has its new size already, so after a failure that waits for a restart."""

    kind = "vm.grow"
    operation_kind = ApplyOptions.kind


@action(
    "POST /v1/vms/{vm}/settings",
    cli="vm set",
    permission="vm.change",
    summary="Change the size, name, devices or other settings of a VM",
    audit="change VM {vm}",
    response=VmChanged,
    status=202,
    levels=(2, 3, 4, 5),
    examples=(
        "girginosvm vm set web01 --vcpu 4 --memory 8GiB",
        "girginosvm vm set web01 --disk-iops 2000 --network-mbit-s 100",
        "girginosvm vm set web01 --iso systemrescue --boot iso",
        "girginosvm vm set web01 --start-after db01",
        "girginosvm vm set web01 --cpu-model default --machine-type latest",
    ),
)
class ChangeVm(Command, frozen=True, kw_only=True):
    """Settings that you leave out do not change. A running guest gets more vCPUs and memory at once, up to four times
    what it was started with. These changes take effect with `vm reboot` or at the next start: any other size, firmware,
    CPU model, machine type, nested virtualization, boot order, a new drive, operating system, disk bus, interface
    model, UUID and serial numbers. To change dedicated cores, Secure Boot or the TPM, the VM must be off. All other
    changes take effect at once."""

    vm: VmRef
    name: Annotated[Name | None, field("New name.")] = None
    plan: Annotated[
        Annotated[str, msgspec.Meta(max_length=63)] | None,
        field('Plan that sets vCPUs, memory and limits, but not the disk; "": none.', resource="plan"),
    ] = None
    vcpu: Annotated[Annotated[int, msgspec.Meta(ge=1, le=512)] | None, field("Number of virtual CPUs.")] = None
    memory_mb: Annotated[
        Annotated[int, msgspec.Meta(ge=64, le=16 * 1024 * 1024)] | None,
        field("Memory size.", flag="memory", unit="MiB"),
    ] = None
    firmware: Annotated[Literal["bios", "uefi"] | None, field("Firmware. The disk must be able to boot with it.")] = (
        None
    )
    secure_boot: Annotated[bool | None, field("Boot only signed systems. A change resets the UEFI variables.")] = None
    tpm: Annotated[bool | None, field("Whether it has a virtual TPM 2.0.")] = None
    tags: Annotated[
        Annotated[tuple[Tag, ...], msgspec.Meta(max_length=32)] | None,
        field('Tags, instead of the present ones; "": none.', flag="tag", separated=True, unique=True),
    ] = None
    notes: Annotated[Annotated[str, msgspec.Meta(max_length=4000)] | None, field("Notes, as free text.")] = None
    external_id: Annotated[
        Annotated[str, msgspec.Meta(max_length=100)] | None, field("ID of the VM in another system.")
    ] = None
    disk_iops: Annotated[
        Annotated[int, msgspec.Meta(ge=0, le=10**7)] | None, field("Operations per second for each disk; 0: no limit.")
    ] = None
    disk_mib_s: Annotated[
        Annotated[int, msgspec.Meta(ge=0, le=10**6)] | None, field("MiB per second for each disk; 0: no limit.")
    ] = None
    network_mbit_s: Annotated[
        Annotated[int, msgspec.Meta(ge=0, le=30_000)] | None,
        field("Mbit per second for each interface and direction; 0: no limit."),
    ] = None
    iso: Annotated[
        Annotated[str, msgspec.Meta(max_length=63)] | None, field('ISO image in its drive; "": none.', resource="image")
    ] = None
    boot: Annotated[Literal["disk", "iso"] | None, field("Device that the firmware tries to boot from first.")] = None
    cpu_model: Annotated[
        processors.QemuName | None, field("Processor: host, default, or a model of `node list --cpu-models`.", since=2)
    ] = None
    machine_type: Annotated[
        processors.QemuName | None, field("Version of the virtual board: latest, or one of `node show --cpu`.", since=2)
    ] = None
    project: Annotated[
        Annotated[str, msgspec.Meta(min_length=1, max_length=63)] | None,
        field("Project to move the VM to. It then belongs to the customer of that project.", since=2),
    ] = None
    anti_affinity: Annotated[
        GroupName | None, field('Anti-affinity group; "": none. The VM is not moved.', since=2)
    ] = None
    anti_affinity_soft: Annotated[bool | None, field("Let it share a node with VMs of its group.", since=2)] = None
    delete_protection: Annotated[bool | None, field("Refuse to delete the VM, even with --force.", since=2)] = None
    os: Annotated[GuestOs | None, field("Operating system of the guest.", since=2)] = None
    disk_bus: Annotated[DiskBus | None, field("Disk bus. The guest must have its driver to boot.", since=2)] = None
    nic_model: Annotated[NicModel | None, field("Interface model; e1000e needs no virtio driver.", since=2)] = None
    second_iso: Annotated[
        Annotated[str, msgspec.Meta(max_length=63)] | None,
        field('ISO image in its second drive; "": none.', resource="image", since=2),
    ] = None
    start_after: Annotated[
        Annotated[
            tuple[Annotated[str, msgspec.Meta(min_length=1, max_length=127)], ...], msgspec.Meta(max_length=MAX_AWAITED)
        ]
        | None,
        field(
            'VMs that must start before this VM; replaces the current list; "": none. This VM waits until their '
            "guest agents answer, for 5 minutes at most; `vm set --add-start-after` changes that.",
            flag="start-after",
            former_flag="after",
            resource="vm",
            separated=True,
            unique=True,
            since=3,
        ),
    ] = None
    boot_disks: Annotated[
        Annotated[str, msgspec.Meta(max_length=100)] | None,
        field('Numbers of the disks that the firmware tries, in order, such as 1,0; "": only disk 0.', since=3),
    ] = None
    disk_serials: Annotated[
        Annotated[tuple[Annotated[str, msgspec.Meta(max_length=100)], ...], msgspec.Meta(max_length=16)] | None,
        field(
            'NUMBER=SERIAL: serial numbers of disks, instead of the present ones; "": generated ones.',
            flag="disk-serial",
            separated=True,
            since=3,
        ),
    ] = None
    smbios_uuid: Annotated[
        Annotated[str, msgspec.Meta(max_length=60)] | None,
        field('UUID that the guest sees; "": the ID of the VM.', since=3),
    ] = None
    nested: Annotated[bool | None, field("Nested virtualization: the guest can run VMs of its own.", since=4)] = None
    protect: Annotated[
        bool | None,
        field("Restart the VM on another node if its host fails. --no-protect deletes the copy there.", since=4),
    ] = None

    def changes(self) -> list[str]:
        """Return the names of the settings that the request gives."""
        return [name for name in self.__struct_fields__ if name != "vm" and getattr(self, name) is not None]

    def validate(self) -> None:
        if not self.changes():
            raise Invalid(
                "body-invalid", phrase("nothing to change"), hint=phrase("girginosvm vm set --help lists the settings")
            )

    def apply(self, tx: Tx) -> VmChanged:
        with keeping_reserve(tx, self.vm), keeping_rules(tx, self.vm):
            before = get_vm(tx, self.vm) if self.project else None
            changed = self._change(tx)
        warnings = warnings_after_move(tx, before, names_external_id=self.external_id is not None) if before else ()
        return msgspec.structs.replace(changed, warnings=warnings)

    def _change(self, tx: Tx) -> VmChanged:
        is_label = _LABELS.issuperset(self.changes())
        row = get_vm(tx, self.vm, allow_deleting=False) if is_label else tasks.get_idle_vm(tx, self.vm)
        self._set_labels(tx, row)
        text = event_text("vm.changed", name=row.name, what=", ".join(self.changes()))
        tx.event("vm.changed", "vm", self.vm, text, **{name: str(getattr(self, name)) for name in self.changes()})
        needed_restart = bool(tx.one("SELECT 1 FROM vm_restart WHERE vm = ?", (self.vm,)))
        if is_label:
            return VmChanged(self.vm, needed_restart)
        before, plan = get_options(tx, self.vm), get_plan(tx, self.plan) if self.plan else None
        boot = self._boot_settings(tx, row)
        options = msgspec.structs.replace(self._options(tx, row, plan), **boot)
        # A VM whose creation has failed can be made smaller.
        if row.adopted or _live_part(options) != _live_part(before):
            tasks.get_own_vm(tx, self.vm)
        size = self._size(tx, row, plan, options)
        is_resized = any(getattr(row, name) != value for name, value in size.items())
        has_new_hardware = self._set_processor(tx, row) or platform_of(options) != platform_of(before)
        has_new_hardware |= options != options.taking(boot, before) or self._changes_nesting(tx, options)
        is_redefined = self._change_while_off(tx, row, plan, before, options, size["memory_bytes"])
        if plan:
            assign_missing(tx, self.vm, plan.name)
        names_size = self.vcpu or self.memory_mb or plan
        growth = predict_growth(tx, row, VmSize(size["vcpu"], size["memory_bytes"])) if names_size else None
        needed_restart = growth.needs_restart if growth else needed_restart
        needs_restart = tasks.has_guest(tx, self.vm) and (
            (size["firmware"] != row.firmware if growth else is_resized)
            or has_new_hardware
            or bool(options.second_iso and not before.second_iso)
            or (bool(options.iso), options.boots_iso) not in ((bool(before.iso), before.boots_iso), (False, False))
        )
        if (stored := msgspec.structs.replace(options, **_live_part(before))) != before:
            store_options(tx, self.vm, stored)
        if growth and growth.adds_hardware:
            return VmChanged(self.vm, needs_restart or needed_restart, _grow(tx, row, size, options))
        operation = ""
        if options == stored or is_resized or is_redefined or has_new_hardware:
            operation = _redefine(tx, row, size)
        if options != stored:
            operation = tasks.start_task(tx, get_vm(tx, self.vm), ApplyOptions(options=options)).operation
        return VmChanged(self.vm, needs_restart or needed_restart, operation)

    def _changes_nesting(self, tx: Tx, options: VmOptions) -> bool:
        """Whether these options give nested virtualization to the VM, or take it away."""
        model = processors.get_settings(tx, self.vm).cpu_model
        nested = default_nesting(tx) if options.nested is None else options.nested
        return has_nesting(model, nested) != has_nesting(model, nesting_of(tx, self.vm))

    def _boot_settings(self, tx: Tx, row: Vm) -> dict[str, Any]:
        """Return boot order, serial numbers and UUID as options, as far as the request names them."""
        checks: dict[str, Callable[[Any], Any]] = {
            "boot_disks": partial(boot_settings.check_boot_disks, tx, row),
            "disk_serials": partial(boot_settings.check_disk_serials, tx, row),
            "smbios_uuid": boot_settings.check_smbios_uuid,
        }
        return {name: check(getattr(self, name)) for name, check in checks.items() if name in self.changes()}

    def _size(self, tx: Tx, row: Vm, plan: Plan | None, options: VmOptions) -> dict[str, Any]:
        """Check the requested size and firmware, and return them as columns of the VM."""
        vcpu = self.vcpu or row.vcpu
        memory_bytes = self.memory_mb * MIB if self.memory_mb else row.memory_bytes
        if plan:
            plan.require_size(vcpu=self.vcpu, memory_mb=self.memory_mb)
            vcpu, memory_bytes = plan.vcpu, plan.memory_mb * MIB
        elif options.plan and (vcpu, memory_bytes) != (row.vcpu, row.memory_bytes):
            detail = phrase("VM {name} has the size of its plan {plan}", name=row.name, plan=options.plan)
            raise Invalid("body-invalid", detail, hint=phrase('choose another plan with --plan NAME, or add --plan ""'))
        firmware = self.firmware or row.firmware
        require_uefi(firmware, options)
        require_cpus(tx, row, vcpu)
        require_capacity(tx, row, memory_bytes=0, firmware=self.firmware or "")
        if firmware != row.firmware:
            require_firmware_on_standby(tx, row, firmware)
        return {"vcpu": vcpu, "memory_bytes": memory_bytes, "firmware": firmware}

    def _change_while_off(
        self, tx: Tx, row: Vm, plan: Plan | None, before: VmOptions, options: VmOptions, memory_bytes: int
    ) -> bool:
        """Book memory, cores and host devices, and check the firmware. Returns whether more than the memory changes.

        Such a change is refused unless the VM is off: its guest would run on cores that belong to another VM by then.
        """
        demand = plan.demand if plan else None
        changes_cores = self.plan is not None and bool(demand or find_pinning(tx, self.vm, row.node))
        changes_firmware = (options.secure_boot, options.tpm) != (before.secure_boot, before.tpm)
        if (changes_cores or changes_firmware) and (tasks.has_guest(tx, self.vm) or tasks.kept_power(tx, row) == "on"):
            what = phrase("dedicated cores") if changes_cores else phrase("Secure Boot and the TPM")
            detail = phrase("cannot change {what} of VM {name}: it is not off", what=what, name=row.name)
            raise Conflict(
                "vm-running", detail, hint=phrase("shut it down first: girginosvm vm stop {name}", name=row.name)
            )
        if changes_cores:
            rebook(tx, row, demand, memory_bytes)
        else:
            require_capacity(tx, row, memory_bytes=memory_bytes - booked_size(tx, row).memory_bytes, firmware="")
        if changes_firmware:
            _require_firmware_on_all_nodes(tx, row, options)
        if options.secure_boot != before.secure_boot:
            forget_variables(tx, self.vm)
        changes_devices = self.plan is not None and change_plan(tx, row, self.plan)
        return changes_cores or changes_firmware or changes_devices

    def _set_processor(self, tx: Tx, row: Vm) -> bool:
        """Store the CPU model and the machine type. Returns whether one of them has changed."""
        if self.cpu_model is None and self.machine_type is None:
            return False
        before, node_ids = processors.get_settings(tx, self.vm), (row.node, *replicas.replica_nodes(tx, self.vm))
        settings = ProcessorSettings(
            cpu_model=processors.find_model(tx, self.cpu_model) if self.cpu_model else before.cpu_model,
            machine_type=processors.find_machine_type(tx, self.machine_type, node_ids)
            if self.machine_type
            else before.machine_type,
        )
        processors.require_startable(tx, settings, node_ids)
        processors.store_settings(tx, self.vm, settings)
        return settings != before

    def _set_labels(self, tx: Tx, row: Vm) -> None:
        if self.external_id and self.external_id != row.external_id:
            require_free_external_id(tx, self.external_id)
        project = row.project if self.project is None else check_project_change(tx, row, self.project, self.name)
        leave_former_customer(tx, row, project)
        if self.name not in (None, row.name):
            check_name_free(tx, project, self.name or "")
            replicas.rename(tx, self.vm, self.name)
        tags = None if self.tags is None else msgspec.json.encode(self.tags).decode()
        labels = {"name": self.name, "tags": tags, "notes": self.notes, "external_id": self.external_id}
        labels["project"] = None if project == row.project else project
        rows.update_vm(tx, self.vm, **{name: value for name, value in labels.items() if value is not None})
        if self.anti_affinity is not None or self.anti_affinity_soft is not None or project != row.project:
            change_group(tx, row, project, self.anti_affinity, is_soft=self.anti_affinity_soft)
        if self.delete_protection is not None:
            rows.set_delete_protection(tx, self.vm, is_on=self.delete_protection)
        if self.protect is not None:
            wishes.set_wish(tx, self.vm, is_on=self.protect)
        if self.start_after is not None:
            replace_links(tx, self.vm, self.start_after)

    def _options(self, tx: Tx, row: Vm, plan: Plan | None) -> VmOptions:
        options = get_options(tx, self.vm)
        if self.vcpu not in (None, row.vcpu) or (self.memory_mb and self.memory_mb * MIB != row.memory_bytes):
            options = without_deleted_plan(tx, row, options)
        iso = options.iso if self.iso is None else self.iso
        second_iso = self.second_iso
        if second_iso is None and (options.os, self.os) == ("linux", "windows") and not options.second_iso:
            second_iso = find_driver_iso(tx, self.project or row.project)
        for image in filter(None, (self.iso, second_iso)):
            images.require_iso(tx, image)
            require_usable_in(tx, image, self.project or row.project)
            _request_iso_on_standby(tx, row, image)
            images.request_copy(tx, image, row.node)
        if self.boot == "iso" and not iso:
            raise Conflict(
                "iso-missing",
                phrase("VM {name} has no ISO image to boot from", name=row.name),
                hint=phrase("add --iso IMAGE"),
            )
        limits = {name: value for name in _LIMITS if (value := getattr(self, name)) is not None}
        if plan and tx.actor.is_confined:
            limits = limits_of_provider(tx, options, plan)
        return msgspec.structs.replace(
            with_new_nesting(tx, options, self.nested, plan),
            **{name: value for name in ("plan", "secure_boot", "tpm") if (value := getattr(self, name)) is not None},
            limits=msgspec.structs.replace((plan or options).limits, **limits),
            iso=iso,
            second_iso=options.second_iso if second_iso is None else second_iso,
            **platform_of(self),
            boots_iso=bool(iso) and (self.boot == "iso" if self.boot else options.boots_iso),
        )


def _redefine(tx: Tx, row: Vm, size: dict[str, Any]) -> str:
    """Give a VM its size, and return the operation. What its guest may have stays booked until the node reports."""
    booked, power = booked_size(tx, row), tasks.kept_power(tx, row)
    was_created = tx.one("SELECT 1 FROM vm_found WHERE vm = ? AND generation > 0", (row.id,))
    operation = set_desired(tx, row, ApplyOptions.kind, power=power, **size)
    may_run = tasks.has_guest(tx, row.id) or (was_created and power == "on")
    book_guest(tx, get_vm(tx, row.id), booked if may_run else VmSize())
    return operation


def _grow(tx: Tx, row: Vm, size: dict[str, Any], options: VmOptions) -> str:
    """Give a VM its size, and return the operation of the task that enlarges its guest."""
    booked = booked_size(tx, row)
    rows.next_generation(tx, row.id, **size)
    resized = get_vm(tx, row.id)
    book_guest(tx, resized, booked)
    return tasks.start_task(tx, resized, GrowGuest(options=options)).operation


@since(level=3, before=legacy.request_iso_on_standby)
def _request_iso_on_standby(tx: Tx, row: Vm, iso: str) -> None:
    if standby := replicas.other_node(tx, row.id, row.node):
        require_reachable_standby(tx, row)
        images.request_copy(tx, iso, standby)


def _live_part(options: VmOptions) -> dict[str, Any]:
    """The options that a task gives to the running guest."""
    return {option.name: getattr(options, option.name) for option in OPTIONS if option.is_live}


@since(level=3, before=legacy.allow_tpm)
def _allow_tpm(tx: Tx, row: Vm) -> None:
    """Accept a TPM for a replicated VM, too."""


def _require_firmware_on_all_nodes(tx: Tx, row: Vm, options: VmOptions) -> None:
    if options.tpm:
        _allow_tpm(tx, row)
    for node in (row.node, *replicas.replica_nodes(tx, row.id)):
        require_firmware(tx, node, options)


@since(level=3)
def require_firmware_on_standby(tx: Tx, row: Vm, firmware: str) -> None:
    """Raise Conflict ``firmware-missing`` if a VM has a standby node that lacks this firmware."""
    standby = replicas.other_node(tx, row.id, row.node)
    if standby and (reason := missing_firmware(tx, standby, firmware, VmOptions())):
        detail = phrase("node {node} {reason}", node=nodes.node_name(tx, standby), reason=reason.message)
        raise Conflict("firmware-missing", detail)
