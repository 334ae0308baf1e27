"""What other features use of images."""

from typing import Final

from girginosvm.core.errors import Conflict, NotFound, Unavailable
from girginosvm.core.parsing.units import GIB
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx

# The source of an uploaded image. No mirror has it.
UPLOADED: Final = "upload"


def get_image(db: Reader | Tx, image: str) -> Row:
    """The row of an image. Raises NotFound ``image-missing``."""
    row = db.one("SELECT * FROM image WHERE id = ?", (image,))
    if row is None:
        raise NotFound("image-missing", f"there is no image {image}")
    return row


def get_ready_image(db: Reader | Tx, image: str) -> Row:
    """The row of an image that a VM can be created from. Raises the reason if there is none."""
    row = get_image(db, image)
    if row["state"] == "pulling":
        raise Unavailable("image-pulling", f"image {row['name']} is still being downloaded", retry_after_s=5)
    if row["state"] != "ready":
        raise Conflict(
            "image-failed",
            f"image {row['name']} could not be downloaded: {row['problem']}",
            hint=f"try again: girginosvm image pull {row['name']}",
        )
    if row["source"] == UPLOADED and not db.one(
        "SELECT 1 FROM image_copy WHERE image = ? AND state = 'ready' LIMIT 1", (image,)
    ):
        raise Conflict(
            "image-lost",
            f"no node has image {row['name']}: it was uploaded to a node that has left the cluster",
            hint=f"delete it (girginosvm image rm {row['name']}), then upload it again",
        )
    return row


def is_iso(row: Row) -> bool:
    """Whether an image is that of a CD or DVD. Its file is in qcow2 format, like all others."""
    return bool(row.get("is_iso"))


def require_iso(tx: Tx, image: str) -> None:
    """Raise the reason why an image cannot be in the drive of a VM."""
    if not is_iso(row := get_ready_image(tx, image)):
        raise Conflict("iso-missing", f"image {row['name']} is a disk image, not an ISO image")


def get_disk_image(tx: Tx, image: str) -> Row:
    """The row of an image that a disk can be made from. Raises the reason if there is none."""
    if is_iso(row := get_ready_image(tx, image)):
        hint = f"choose another one with --image, or boot from it: girginosvm vm set VM --iso {row['name']} --boot iso"
        raise Conflict("disk-unsupported", f"image {row['name']} is an ISO image, not a disk image", hint=hint)
    return row


def request_copy(tx: Tx, image: str, node: str) -> None:
    """Have a node fetch an image from one that has it, unless the node has it already."""
    tx.execute("INSERT OR IGNORE INTO image_copy VALUES (?, ?, 'wanted', '', '', ?)", (image, node, tx.log_time_ms))


def local_file(reader: Reader, image: str, node: str) -> str:
    """The file name of an image on a node; empty when the node does not have it."""
    row = reader.one(
        "SELECT image.format FROM image_copy c JOIN image ON image.id = c.image "
        "WHERE c.image = ? AND c.node = ? AND c.state = 'ready'",
        (image, node),
    )
    return file_name(image, row["format"]) if row else ""


def file_name(image: str, image_format: str) -> str:
    """The name of an image's file, the same in the image directory of every node."""
    return f"{image}.{image_format}"


def min_disk_gb(row: Row) -> int:
    """The size of the smallest disk for an image, in GiB."""
    return max(int(row["min_disk_gb"]), -(-int(row["virtual_bytes"]) // GIB))


def known_images(reader: Reader, node: str) -> frozenset[str]:
    """The ids of all images that a node has or had, according to the database."""
    rows = reader.all(
        "SELECT image AS id FROM image_copy WHERE node = ? UNION SELECT id FROM image_gone WHERE node = ? "
        "UNION SELECT id FROM image WHERE node = ? AND state = 'failed' ORDER BY id",
        (node,) * 3,
    )
    return frozenset(row["id"] for row in rows)


def local_images(reader: Reader, node: str) -> tuple[tuple[str, str], ...]:
    """Name and file name of each image that a node has, in order of name."""
    rows = reader.all(
        "SELECT image.id, name, format FROM image_copy c JOIN image ON image.id = c.image "
        "WHERE c.node = ? AND c.state = 'ready' ORDER BY name",
        (node,),
    )
    return tuple((row["name"], file_name(row["id"], row["format"])) for row in rows)
