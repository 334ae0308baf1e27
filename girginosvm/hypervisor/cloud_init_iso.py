"""The driver ``CloudInitSeeds``: cloud-init data for a VM (data source NoCloud) as an ISO 9660 image ``cidata``."""

from __future__ import annotations

import asyncio
import io
import os
import re
from email.message import Message
from email.mime.multipart import MIMEMultipart
from email.mime.text import MIMEText
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.errors import disk_error
from girginosvm.core.failpoints import failpoint
from girginosvm.core.host.host_types import SeedSpec
from girginosvm.core.ids import is_uuid
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.hypervisor import boot_hooks, file_ownership
from girginosvm.hypervisor.windows.seed import as_windows_script, windows_seed_files

_SAFE_WORD: Final = re.compile(r"[a-z][a-z0-9-]*")
_YAML_WORDS: Final = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null"})


class CloudInitIso:
    """The interface ``CloudInitSeeds``. Works without root, so the fake host uses it too."""

    async def ensure(self, spec: SeedSpec) -> None:
        """Write the image unless one with the same files exists. Images contain dates, so files are compared, not
        bytes."""
        try:
            await asyncio.to_thread(_write, spec)
        except OSError as error:
            raise disk_error("seed-failed", spec.path, error) from error

    async def remove(self, path: str) -> None:
        """Delete the image, if it exists."""
        for file in (_partial_path(Path(path)), Path(path)):
            file.unlink(missing_ok=True)


def _partial_path(path: Path) -> Path:
    """Return the temporary name during writing. The file holds the same secrets."""
    return path.with_name(f".{path.name}.part")


def _write(spec: SeedSpec) -> None:
    path = Path(spec.path)
    files = seed_files(spec)
    if read_iso(path) == files:
        return
    data = build_iso(files)
    file_ownership.ensure_directory(path.parent, 0o751)
    partial = _partial_path(path)
    try:
        write_file(partial, data)
        file_ownership.set_qemu_group(partial, 0o640)
        failpoint("seed.rename:before")
        os.rename(partial, path)
        failpoint("seed.rename:after")
        fsync_path(path.parent)
    except OSError:
        partial.unlink(missing_ok=True)
        raise


def seed_files(spec: SeedSpec) -> dict[str, bytes]:
    """Return the files of the image."""
    meta = {
        "instance-id": f"{spec.machine}-{spec.instance}" if spec.instance else spec.machine,
        "local-hostname": spec.hostname,
    }
    if spec.os == "windows":
        return windows_seed_files(spec, meta)
    files = {
        # One setting on each line, since small guests have no YAML parser.
        "meta-data": "".join(f"{name}: {_scalar(value)}\n" for name, value in meta.items()).encode(),
        "user-data": _user_data(spec).encode(),
    }
    if not spec.has_no_hooks:
        files["vendor-data"] = boot_hooks.vendor_hook(spec).encode()
    if spec.network_config:
        files["network-config"] = spec.network_config.encode()
    return files


def _scalar(text: str) -> str:
    """Quote a name or an id when some version of YAML would read a number, a date, a truth value or nothing."""
    plain = is_uuid(text) or (_SAFE_WORD.fullmatch(text) and text not in _YAML_WORDS)
    return text if plain else msgspec.json.encode(text).decode()


def _user_data(spec: SeedSpec) -> str:
    if spec.has_no_hooks:  # its disk lacks the markers that the hooks read, so they would take it for a new one
        modules: dict[str, object] = {"cloud_config_modules": [], "cloud_final_modules": []}
        return _cloud_config({"cloud_init_modules": ["growpart", "resizefs"], **modules})
    config: dict[str, object] = {"hostname": spec.hostname, "preserve_hostname": False}
    if spec.ssh_keys:
        config["ssh_authorized_keys"] = list(spec.ssh_keys)
    if spec.password_hash:
        root = {"name": "root", "password": spec.password_hash, "type": "hash"}
        config["chpasswd"] = {"expire": False, "users": [root]}
    text = _normalize(spec.user_data)
    if not spec.network_only:
        if not text:
            return _cloud_config(config)
        if text.startswith("#!") and not spec.ssh_keys and not spec.password_hash:
            return text
    parts = _merged_parts(spec, text, config) if text else [MIMEText(_cloud_config(config), "cloud-config", "utf-8")]
    if spec.network_only:  # not in the vendor-data, which user-data can turn off
        parts.insert(0, MIMEText(boot_hooks.network_reset_hook(spec.machine), "cloud-boothook", "utf-8"))
    boundary = "==girginosvm=="
    while boundary in text:  # the text was made by this function before
        boundary += "="
    return MIMEMultipart(boundary=boundary, _subparts=parts).as_string()


def _normalize(text: str) -> str:
    if not text or as_windows_script(text):  # such a script is from before a change of the system
        return ""
    from girginosvm.hypervisor import user_data  # slow to import, and most VMs have none

    return user_data.normalize(text)


def _merged_parts(spec: SeedSpec, text: str, config: dict[str, object]) -> list[Message]:
    """Return the user's ``text`` and our ``config`` as parts of a MIME message, in which each keeps its meaning.

    Our part comes second and says how it is merged: the user's settings win, and the SSH keys of both parts are used.
    By default cloud-init would replace the first part's keys."""
    from girginosvm.hypervisor import user_data
    from girginosvm.hypervisor.cloud_config import sets_passwords, settings_for_keys

    settings = user_data.parse_config(text)
    if sets_passwords(settings):  # the user-data of a rebuild
        config = {name: value for name, value in config.items() if name != "chpasswd"}
    own = MIMEText(_cloud_config(config), "cloud-config", "utf-8")
    own["Merge-Type"] = "dict(no_replace,recurse_list)+list(append)+str()"
    parts = [user_data.to_mime_part(text), own]
    replaced = settings_for_keys(settings, spec.ssh_keys)
    if not spec.ssh_keys:  # no user needs one; but keys written as one text are still replaced by a list
        replaced.pop("users", None)
    if spec.is_clone:
        replaced["hostname"] = spec.hostname
        if fqdn := settings.get("fqdn"):
            replaced["fqdn"] = ".".join((spec.hostname, *str(fqdn).split(".")[1:]))
    if replaced:
        last = MIMEText(_cloud_config(replaced), "cloud-config", "utf-8")
        last["Merge-Type"] = "dict(replace)+list()+str()"
        parts.append(last)
    return parts


def _cloud_config(config: dict[str, object]) -> str:
    return "#cloud-config\n" + msgspec.json.format(msgspec.json.encode(config), indent=2).decode() + "\n"


def read_iso(path: Path) -> dict[str, bytes]:
    """Return the files of an image; none when it is missing or unreadable."""
    import pycdlib
    from pycdlib.pycdlibexception import PyCdlibException

    image = pycdlib.PyCdlib()
    try:
        image.open(str(path))
    except OSError, PyCdlibException:
        return {}
    files = {}
    try:
        for child in image.list_children(joliet_path="/"):
            if child.is_file():
                name = child.file_identifier().decode("utf-16-be")
                out = io.BytesIO()
                image.get_file_from_iso_fp(out, joliet_path=f"/{name}")
                files[name] = out.getvalue()
    except PyCdlibException, UnicodeDecodeError:
        return {}
    finally:
        image.close()
    return files


def build_iso(files: dict[str, bytes]) -> bytes:
    """Return an ISO image with these files."""
    import pycdlib

    image = pycdlib.PyCdlib()
    image.new(interchange_level=3, vol_ident="cidata", joliet=3, rock_ridge="1.09")
    for name, data in files.items():
        short = name.replace("-", "").upper()[:8]
        image.add_fp(io.BytesIO(data), len(data), f"/{short}.;1", rr_name=name, joliet_path=f"/{name}")
    out = io.BytesIO()
    image.write_fp(out)
    image.close()
    return out.getvalue()
