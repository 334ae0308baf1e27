"""Other features use these functions to check an image, to have it copied to a node, and to find its file."""

from typing import Final

from girginosvm.core.errors import Conflict, HostError, NotFound, Unavailable
from girginosvm.core.host.host_types import DiskBus, GuestOs, NicModel
from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.storage.image.records import Image, details_of, find_image, images_on
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# The source of an image that only nodes have: an upload, or a file that its distribution replaces.
UPLOADED: Final = "upload"
# The source of the guest of the acceptance test, which each node can build.
BUILT_IN: Final = "built-in"
# The kind of the task that makes an image from a VM.
IMAGE_TASK: Final = "vm.image"
# A name that ssh cannot take for an option, and that needs no quotes.
LOGIN_PATTERN: Final = r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,63}"


def get_image(db: Database, image: str) -> Image:
    """Return an image in any state. Raises NotFound ``image-missing``."""
    row = find_image(db, image)
    if row is None:
        raise NotFound("image-missing", phrase("there is no image {image}", image=image))
    return row


def get_ready_image(db: Database, image: str) -> Image:
    """Return an image that VMs can use. Raises a problem if it is missing, being downloaded, failed or lost."""
    row = get_image(db, image)
    if row.state == "pulling":
        raise Unavailable(
            "image-pulling", phrase("image {name} is still being downloaded", name=row.name), retry_after_s=5
        )
    if row.state != "ready":
        raise Conflict(
            "image-failed",
            phrase("image {name} could not be downloaded: {problem}", name=row.name, problem=row.problem),
            hint=phrase("try again: girginosvm image pull {name}", name=details_of(db, image).distribution or row.name),
        )
    if row.source == UPLOADED and not has_copy(db, image):
        raise Conflict(
            "image-lost",
            lost_reason(row),
            hint=phrase("delete it (girginosvm image delete {name}), then upload it again", name=row.name),
        )
    return row


def has_copy(db: Database, image: str) -> bool:
    """Return whether some node has the complete file of an image."""
    return db.one("SELECT 1 FROM image_copy WHERE image = ? AND state = 'ready' LIMIT 1", (image,)) is not None


def lost_reason(image: Image) -> Message:
    """Return why an uploaded image cannot be used when no node has it."""
    return phrase("no node has image {name}: it was uploaded to a node that has left the cluster", name=image.name)


def require_iso(tx: Tx, image: str) -> None:
    """Raise a problem unless an image is a ready ISO image, which can be in the drive of a VM."""
    row = get_ready_image(tx, image)
    if not row.is_iso:
        raise Conflict("iso-missing", phrase("image {name} is a disk image, not an ISO image", name=row.name))


def get_disk_image(tx: Tx, image: str) -> Image:
    """Return an image that a disk can be made from. Raises a problem if it is not ready, or an ISO image."""
    row = get_ready_image(tx, image)
    if row.is_iso:
        hint = phrase(
            "choose another one with --image, or boot from it: girginosvm vm set VM --iso {name} --boot iso",
            name=row.name,
        )
        raise Conflict(
            "disk-unsupported", phrase("image {name} is an ISO image, not a disk image", name=row.name), hint=hint
        )
    return row


def request_copy(tx: Tx, image: str, node: str) -> None:
    """Have a node fetch an image from one that has it, unless the node has it already."""
    tx.execute("INSERT OR IGNORE INTO image_copy VALUES (?, ?, 'wanted', '', '', ?)", (image, node, tx.log_time_ms))


def has_arrived(reader: Reader, image: str, node: str) -> bool:
    """Return whether a node has an image whose copy was requested. Raises HostError ``image-fetch`` if that fails."""
    row = reader.one("SELECT * FROM image_copy WHERE image = ? AND node = ?", (image, node))
    if row is None or (row["state"] != "ready" and row["problem"]):
        reason = row["problem"] if row else phrase("it was deleted")
        detail = phrase("node {node} cannot get the image: {reason}", node=node_name(reader, node), reason=reason)
        raise HostError("image-fetch", detail)
    return bool(row["state"] == "ready")


def local_file(reader: Database, image: str, node: str) -> str:
    """Return the file name of an image on a node, or an empty text if the node does not have it."""
    image_format = reader.value(
        "SELECT image.format FROM image_copy c JOIN image ON image.id = c.image "
        "WHERE c.image = ? AND c.node = ? AND c.state = 'ready'",
        (image, node),
    )
    return file_name(image, image_format) if image_format else ""


def file_name(image: str, image_format: str) -> str:
    """Return the name of an image's file, the same in the image directory of every node."""
    return f"{image}.{image_format}"


def min_disk_gb(image: Image) -> int:
    """Return the size of the smallest disk for an image, in GiB."""
    return max(image.min_disk_gb, -(-image.virtual_bytes // GIB))


def known_images(reader: Reader, node: str) -> frozenset[str]:
    """Return the ids of all images that a node has or had, according to the database."""
    images = reader.column(
        "SELECT image AS id FROM image_copy WHERE node = ? UNION SELECT id FROM image_gone WHERE node = ? "
        "UNION SELECT id FROM image WHERE node = ? AND state = 'failed' ORDER BY id",
        (node,) * 3,
    )
    return frozenset((*images, *images_being_made(reader).values()))


def images_being_made(db: Database) -> dict[str, str]:
    """Return the IDs of the images that are being made from VMs, by their names. They have no rows yet."""
    return db.mapping("SELECT task ->> 'name', task ->> 'image' FROM vm_task WHERE kind = ? ORDER BY vm", (IMAGE_TASK,))


def local_images(reader: Reader, node: str) -> tuple[tuple[str, str], ...]:
    """Return name and file name of each image that a node has, in the order of their names."""
    return tuple((image.name, file_name(image.id, image.format)) for image in images_on(reader, node))


def fail_downloads_of(tx: Tx, node: str) -> None:
    """Fail the images that a removed node was downloading."""
    tx.execute(
        "UPDATE image SET state = 'failed', problem_code = 'overtaken', problem = 'its node is gone' "
        "WHERE node = ? AND state = 'pulling'",
        (node,),
    )


def uploads_only_on(tx: Tx, node: str) -> list[Image]:
    """Return the images that are lost with a node, because neither another node nor a mirror has them."""
    return tx.load(
        Image,
        "SELECT * FROM image WHERE source = ? AND (SELECT group_concat(node) FROM image_copy c "
        "WHERE c.image = image.id AND c.state = 'ready') = ? ORDER BY id",
        (UPLOADED, node),
    )


def fail_copies_from(tx: Tx, node: str) -> None:
    """Fail the copies that only a removed node could send. They continue if a host brings the image back."""
    for image in uploads_only_on(tx, node):
        tx.execute(
            "UPDATE image_copy SET problem_code = 'image-lost', problem = ? WHERE image = ? AND state = 'wanted'",
            (lost_reason(image).text, image.id),
        )


@since(level=3)
def move_copies_to(tx: Tx, old_node: str, new_node: str, images: list[str]) -> None:
    """Record that a host which returns with a new ID still has these images, so that they do not count as lost."""
    for image in images:
        tx.execute("UPDATE OR IGNORE image_copy SET node = ? WHERE node = ? AND image = ?", (new_node, old_node, image))


@since(level=3)
def set_platform(tx: Tx, image: str, *, os: GuestOs, disk_bus: DiskBus, nic_model: NicModel) -> None:
    """Record the system in an image, and the devices that its VMs get by default."""
    tx.execute("UPDATE image SET os = ?, disk_bus = ?, nic_model = ? WHERE id = ?", (os, disk_bus, nic_model, image))


def set_details(tx: Tx, image: str, **columns: str) -> None:
    """Store these details of an image. The others stay."""
    tx.execute("INSERT OR IGNORE INTO image_detail (image) VALUES (?)", (image,))
    for column, value in columns.items():
        tx.execute(f"UPDATE image_detail SET {column} = ? WHERE image = ?", (value, image))
