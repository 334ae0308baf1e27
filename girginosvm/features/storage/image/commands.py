"""These commands add and delete images, and take the reports of nodes about their copies."""

import re
from typing import Annotated, ClassVar, Literal

import msgspec

from girginosvm.core.action import Command, StreamingRequest, action
from girginosvm.core.errors import Conflict, InUse
from girginosvm.core.fields import NAME_PATTERN, ImageName, NameOrId, ReportNumber, field
from girginosvm.core.host.host_types import DiskBus, GuestOs, NicModel
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import as_value
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.storage.image import legacy
from girginosvm.features.storage.image.distribution_commands import complete_download
from girginosvm.features.storage.image.local_images import require_unreserved_name
from girginosvm.features.storage.image.records import Image, find_copy, find_image, find_image_by_name
from girginosvm.features.storage.image.service import get_image, set_details, set_platform
from girginosvm.state import removals
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@action(
    "POST /v1/images/pull",
    cli="image pull",
    permission="image.create",
    summary="Download an image from the mirror, or from its distribution",
    audit="download image {name}",
    response=dict[str, str],
    status=202,
    positionals=("name",),
    examples=("girginosvm image pull almalinux-10", "girginosvm image pull tiny --source /mnt/usb/images"),
)
class PullImage(Command, frozen=True, kw_only=True):
    """The image is looked up in the mirror's signed catalogue and downloaded by the node that gets this request. Other
    nodes copy it when they need it. Without a mirror, administrators get the distribution's own cloud image; see `image
    list --distributions`. If you pull such an image again, the newer version gets the name, and the old version is kept
    for the VMs that use it.
    """

    name: Annotated[ImageName, field("Name of the image in the mirror's catalogue, or in the built-in list.")]
    source: Annotated[
        str, field("Mirror, as http(s) URL or directory; empty: the one in the node's settings.", max_length=500)
    ] = ""
    insecure: Annotated[
        bool, field("Accept a catalogue without a valid signature. The image is marked as unsigned.")
    ] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        raise Conflict(
            "not-looked-up", phrase("the image was not looked up in the catalogue before the command was proposed")
        )


@action(
    "POST /v1/images/record",
    permission="image.report",
    summary="Register an image that a node has or is going to download",
    audit="register image {name}",
    response=dict[str, str],
    status=202,
    levels=(1, 2, 3, 4),
)
class RecordImage(Command, frozen=True, kw_only=True):
    """``state``: ``pulling`` for an image that is downloaded from a mirror, ``ready`` after an upload."""

    name: Annotated[ImageName, field("Name of the image.")]
    node: Annotated[str, field("ID of the node that has or downloads it.", max_length=64)]
    source: Annotated[str, field("URL or path of its file.", max_length=600)]
    sha256: Annotated[
        str,
        field(
            "SHA-256 checksum of its file, hexadecimal.",
            pattern=r"^[0-9a-f]{64}$",
            pattern_help="64 hexadecimal digits",
        ),
    ]
    size_bytes: Annotated[int, field("Size of its file in bytes.", ge=1)]
    virtual_bytes: Annotated[int, field("Size of the disk in the image, in bytes.", ge=0)]
    format: Annotated[Literal["qcow2", "raw"], field("Format of the file.")]
    version: Annotated[str, field("Version of the image.", max_length=64)] = ""
    min_disk_gb: Annotated[int, field("Smallest disk size for VMs, in GiB.", ge=0)] = 0
    firmware: Annotated[str, field("Firmware that it needs: bios, uefi or empty.", max_length=8)] = ""
    signed: Annotated[bool, field("Whether the catalogue has a valid signature.")] = False
    state: Annotated[Literal["pulling", "ready"], field("Whether the file is complete.")] = "pulling"
    id: Annotated[str, field("ID from the upload; empty: a new one.", max_length=36)] = ""
    iso: Annotated[bool, field("Whether it is the image of a CD or DVD.", since=2)] = False
    origin: Annotated[str, field("The VM or ISO file that it was made from.", max_length=1100, since=3)] = ""
    customer: Annotated[str, field("ID of the customer that it is reserved for.", max_length=64, since=3)] = ""
    os: Annotated[GuestOs, field("System in the image.", since=3)] = "linux"
    disk_bus: Annotated[DiskBus, field("Disk bus of its VMs.", since=3)] = "virtio"
    nic_model: Annotated[NicModel, field("Interface model of its VMs.", since=3)] = "virtio"
    login: Annotated[str, field("The user that gets the SSH keys.", max_length=64, since=4)] = ""
    distribution: Annotated[str, field("Its name in the built-in list.", max_length=63, since=4)] = ""
    checksum: Annotated[str, field("The checksum from its distribution.", max_length=128, since=4)] = ""

    def needs_version(self) -> int:
        return 1 if re.match(NAME_PATTERN, self.name) else 2

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        existing = find_image_by_name(tx, self.name)
        if existing is not None and (existing.id, existing.sha256, self.state) == (self.id, self.sha256, "ready"):
            return self._reattach_copy(tx)
        if existing is not None and existing.state != "failed":
            raise Conflict(
                "image-exists",
                phrase("an image named {name} already exists (state: {state})", name=self.name, state=existing.state),
            )
        require_unreserved_name(tx, self.name)
        image = self.id
        if existing is not None:
            tx.execute("DELETE FROM image WHERE id = ?", (existing.id,))
            tx.execute("DELETE FROM image_detail WHERE image = ?", (existing.id,))
            image = image or self._resumable_id(tx, existing)
        image = image or tx.new_id()
        tx.insert(
            "image",
            id=image,
            created_index=tx.index,
            name=self.name,
            version=self.version,
            sha256=self.sha256,
            size_bytes=self.size_bytes,
            virtual_bytes=self.virtual_bytes,
            format=self.format,
            min_disk_gb=self.min_disk_gb,
            firmware=self.firmware,
            signed=int(self.signed),
            source=self.source,
            node=self.node,
            state=self.state,
            problem_code="",
            problem="",
            created_at_ms=tx.log_time_ms,
        )
        if self.iso:
            tx.execute("UPDATE image SET is_iso = 1 WHERE id = ?", (image,))
        if self.origin or self.customer:
            tx.execute("UPDATE image SET origin = ?, customer = ? WHERE id = ?", (self.origin, self.customer, image))
        set_platform(tx, image, os=self.os, disk_bus=self.disk_bus, nic_model=self.nic_model)
        if self.login or self.distribution:
            set_details(tx, image, login=self.login, distribution=self.distribution, checksum=self.checksum)
        state = "ready" if self.state == "ready" else "wanted"
        tx.insert(
            "image_copy", image=image, node=self.node, state=state, problem_code="", problem="", at_ms=tx.log_time_ms
        )
        result = {"image": image}
        if self.state == "pulling":
            result["operation"] = operations.start(
                tx, kind="image.pull", resource="image", subject_id=image, name=self.name, node=self.node, generation=1
            )
        variant = ".unsigned" if not self.signed else ".from" if self.state == "ready" else ""
        text = event_text(f"image.{self.state}{variant}", name=self.name, source=self.source)
        tx.event(f"image.{self.state}", "image", image, text)
        return result

    @since(version=2, before=legacy.never_resume)
    def _resumable_id(self, tx: Tx, failed: Image) -> str:
        """Return the ID of a failed download if this node fetches the same file again, so that it continues.

        Otherwise the part that has arrived is marked for deletion, and the result is empty.
        """
        if (failed.sha256, failed.format, failed.node) == (self.sha256, self.format, self.node):
            return failed.id
        tx.execute("INSERT OR IGNORE INTO image_gone VALUES (?, ?, ?)", (failed.id, failed.node, failed.format))
        return ""

    @since(level=3)
    def _complete_download(self, tx: Tx) -> None:
        """The cluster may have missed the end of the download, as after a restore of the center."""
        tx.execute(
            "UPDATE image SET state = 'ready', problem_code = '', problem = '', virtual_bytes = ? "
            "WHERE id = ? AND state = 'failed'",
            (self.virtual_bytes, self.id),
        )

    def _reattach_copy(self, tx: Tx) -> dict[str, str]:
        """Register the file that a lost node has brought back, of an image that the cluster still has."""
        self._complete_download(tx)
        tx.execute("DELETE FROM image_copy WHERE image = ? AND node = ?", (self.id, self.node))
        tx.insert(
            "image_copy",
            image=self.id,
            node=self.node,
            state="ready",
            problem_code="",
            problem="",
            at_ms=tx.log_time_ms,
        )
        return {"image": self.id}


@action(
    "POST /v1/images/upload/{name}",
    cli="image upload",
    permission="image.create",
    summary="Upload an image",
    audit="upload image {name}",
    status=201,
    examples=("girginosvm image upload rocky-10 --file rocky-10.qcow2",),
)
class UploadImage(StreamingRequest, frozen=True, kw_only=True):
    """qcow2, raw, VMDK, VHDX, VHD, VDI, OVA or ISO, also compressed with gzip, xz or bzip2. Over REST the file is the
    request body. The node checks it, and converts it to qcow2."""

    idempotent: ClassVar[bool] = True
    is_upload: ClassVar[bool] = True

    name: Annotated[ImageName, field("Name of the image.")]
    firmware: Annotated[
        Literal["auto", "bios", "uefi"],
        field("Firmware of new VMs from this image; auto: detect it from the OVF or the partitions."),
    ] = "auto"
    disk: Annotated[
        Annotated[int, msgspec.Meta(ge=0, le=255)] | None,
        field("Which disk of an OVA to take; 0 is the first.", flag="disk-number", former_flag="disk"),
    ] = None


@action(
    "DELETE /v1/images/{image}",
    cli="image rm",
    permission="image.delete",
    summary="Delete an image that no linked clone uses",
    audit="delete image {image}",
    response=dict[str, str],
    destructive=True,
    examples=("girginosvm image delete debian-12",),
)
class RemoveImage(Command, frozen=True, kw_only=True):
    """All nodes delete their copy of the file. VMs and retained disks that are full clones are not affected."""

    image: Annotated[NameOrId, field("Image, by name or ID.", resource="image")]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_image(tx, self.image)
        if obstacle := removals.find_obstacle(tx, tx.holdings, "image", self.image):
            detail = phrase("cannot delete image {name}: {reason}", name=row.name, reason=obstacle.reason)
            raise InUse("image-in-use", detail, hint=obstacle.hint)
        tx.execute(
            "INSERT INTO image_gone SELECT image, node, ? FROM image_copy WHERE image = ?", (row.format, self.image)
        )
        # A failed download has left a part of the file, but no row of a copy.
        tx.execute("INSERT OR IGNORE INTO image_gone VALUES (?, ?, ?)", (self.image, row.node, row.format))
        removals.delete(tx, "image", self.image)
        operations.overtake(tx, self.image, "the image was deleted", phrase("the image was deleted"))
        tx.event("image.deleted", "image", self.image, event_text("image.deleted", name=row.name))
        return {"image": self.image}


@action(
    "POST /v1/images/{image}/report",
    permission="image.report",
    summary="Report the state of a node's copy of an image",
    audit="report that image {image} is {state}",
    response=dict[str, str],
    levels=(1, 3, 4),
)
class ReportImage(Command, frozen=True, kw_only=True):
    """``ready``: the file is complete. ``gone``: the file of a deleted image was deleted. ``failed``: the download
    ended with an error, or a copy from another node failed and is tried again."""

    image: Annotated[str, field("ID of the image.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    state: Annotated[Literal["ready", "failed", "gone"], field("State of the copy.")]
    virtual_bytes: Annotated[int, field("Size of the disk in the image, in bytes, from its header.", ge=0)] = 0
    problem_code: Annotated[str, field("Error code, if it failed.", max_length=64)] = ""
    problem: Annotated[str, field("Description of the error.", max_length=1000)] = ""
    sequence: ReportNumber = 0
    problem_message: Annotated[Message | None, field("Code and values of the problem.", since=2)] = None
    sha256: Annotated[str, field("SHA-256 checksum of the downloaded file.", max_length=64, since=3)] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        if self.state == "gone":
            tx.execute("DELETE FROM image_gone WHERE id = ? AND node = ?", (self.image, self.node))
            return {"image": self.image}
        row = find_image(tx, self.image)
        copy = find_copy(tx, self.image, self.node)
        if row is None or copy is None:
            return {"image": self.image}
        nodes.reject_stale_report(tx, self.node, f"image {self.image}", self.sequence)
        is_ready = self.state == "ready"
        tx.execute(
            "UPDATE image_copy SET state = ?, problem_code = ?, problem = ?, at_ms = ? WHERE image = ? AND node = ?",
            ("ready" if is_ready else "wanted", self.problem_code, self.problem, tx.log_time_ms, self.image, self.node),
        )
        if row.state == "pulling":
            self._finish_pull(tx, row)
        elif (copy.state, copy.problem) != (self.state, self.problem):
            node = nodes.node_name(tx, self.node)
            kind = "image.copied" if is_ready else "image.problem"
            text = event_text(kind, name=row.name, node=node, why=as_value(self.problem, self.problem_message))
            tx.event(kind, "image", self.image, text)
        return {"image": self.image}

    def _finish_pull(self, tx: Tx, row: Image) -> None:
        tx.execute(
            "UPDATE image SET state = ?, problem_code = ?, problem = ?, virtual_bytes = max(virtual_bytes, ?) "
            "WHERE id = ?",
            (self.state, self.problem_code, self.problem, self.virtual_bytes, self.image),
        )
        if self.state == "failed":
            tx.execute("DELETE FROM image_copy WHERE image = ?", (self.image,))
        name = complete_download(tx, row, self.sha256) if self.state == "ready" else row.name
        operations.finish(
            tx, self.image, 1, code=self.problem_code, problem=self.problem, problem_message=self.problem_message
        )
        text = event_text(f"image.{self.state}", name=name, why=as_value(self.problem, self.problem_message))
        tx.event(f"image.{self.state}", "image", self.image, text)
