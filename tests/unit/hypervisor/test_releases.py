"""The real and the fake driver for releases. ``tests/e2e/test_update_service.py`` runs requests on both."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.host.release_types import ReleaseRequest, VerifiedBundle, is_newer, version_key
from girginosvm.hypervisor.fake.releases import FakeReleases
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.release.driver import HostReleases
from girginosvm.hypervisor.release_drivers import Releases
from tests.support.lab import installable
from tests.support.releases import Publisher, build_bundle, install_bundle


@pytest.fixture(scope="module")
def publisher(tmp_path_factory: pytest.TempPathFactory) -> Publisher:
    publisher = Publisher(tmp_path_factory.mktemp("publisher"))
    for version in ("0.9.0", "0.10.0"):
        publisher.bundle(version)
    return publisher


@pytest.fixture(params=["real", "fake"])
def driver(request: pytest.FixtureRequest, tmp_path: Path, publisher: Publisher) -> Releases:
    install_bundle(publisher.mirror / "girginosvm-0.9.0-install.sh", tmp_path)
    return HostReleases(tmp_path) if request.param == "real" else FakeReleases(FakeHostState(tmp_path / "host.json"))


@pytest.fixture
def bundle(publisher: Publisher) -> Path:
    return publisher.mirror / "girginosvm-0.10.0-install.sh"


def test_versions_sort_as_in_rpm() -> None:
    ordered = ["0.9", "0.9.0", "0.10.0~beta", "0.10.0~rc", "0.10.0~rc2", "0.10.0~rc10", "0.10.0", "1.0.0"]
    assert sorted(set(ordered), key=version_key) == ordered
    assert not is_newer("1.0.0", "1.0.0")
    with pytest.raises(ValueError, match="not a version"):
        version_key("v1")


async def test_installed_release_has_the_fingerprint_of_its_key(driver: Releases, publisher: Publisher) -> None:
    installed = await driver.installed()
    assert installed is not None
    assert (installed.version, installed.previous) == ("0.9.0", "")
    assert installed.key == installable.run("ssh-keygen", "-lf", publisher.key).split()[1]


async def test_host_without_bundle_verifies_nothing(driver: Releases, tmp_path: Path, bundle: Path) -> None:
    (tmp_path / "installer").rename(tmp_path / "elsewhere")
    assert await driver.installed() is None
    for call in (driver.verify(bundle), driver.request(ReleaseRequest(id="a", action="rollback", version="0.8.0"))):
        with pytest.raises(Problem) as refusal:
            await call
        assert refusal.value.code == "release-no-bundle"


async def test_signed_bundle_is_accepted(driver: Releases, bundle: Path) -> None:
    data = bundle.read_bytes()
    assert await driver.verify(bundle) == VerifiedBundle(
        "0.10.0", hashlib.sha256(data).hexdigest(), len(data), ("almalinux", "debian")
    )


@pytest.mark.parametrize(("kind", "platform"), [("rpm", "almalinux"), ("deb", "debian")])
async def test_bundle_of_one_platform_is_verified_listed_and_kept(tmp_path: Path, kind: str, platform: str) -> None:
    publisher, driver = Publisher(tmp_path / "publisher"), HostReleases(tmp_path)
    bundle = publisher.bundle("1.0.0~rc1", kinds=[kind])
    install_bundle(bundle, tmp_path)
    (listed,) = (await driver.verify_list(*publisher.write_list())).releases
    verified, installed = await driver.verify(bundle), await driver.installed()
    assert installed is not None
    assert {installed.version, verified.version, listed.version} == {"1.0.0~rc1"}
    assert verified.platforms == listed.platforms == (platform,)


def test_packages_of_different_versions_are_not_bundled(publisher: Publisher, tmp_path: Path) -> None:
    names = ("girginosvm-0.9.0-1.el10.x86_64.rpm", "girginosvm_0.10.0-1_amd64.deb")
    with pytest.raises(AssertionError, match="are of different versions"):
        build_bundle(tmp_path, [publisher.key.with_name(name) for name in names], publisher.key)


CHANGES: dict[str, Callable[[bytes], bytes]] = {
    "script": lambda data: data.replace(b"umask 022", b"umask 000", 1),
    "package": lambda data: data.replace(b"\npackage\n", b"\nPackage\n"),
    "version": lambda data: data.replace(b"girginosvm-0.10.0", b"girginosvm-0.11.0"),
    "cut": lambda data: data[:-1],
    "appended": lambda data: data + b"\n",
    "added file": lambda data: data.replace(b"\n#archive\n", b"\n#file 1 more\n#archive\n", 1) + b"x",
    "line ends": lambda data: data.replace(b"\n", b"\r\n"),
    "empty": lambda _: b"",
}


@pytest.mark.parametrize("change", CHANGES)
async def test_changed_bundle_is_refused(driver: Releases, bundle: Path, tmp_path: Path, change: str) -> None:
    (tmp_path / "changed").write_bytes(CHANGES[change](bundle.read_bytes()))
    with pytest.raises(Problem) as refusal:
        await driver.verify(tmp_path / "changed")
    assert refusal.value.code == "release-changed"


@pytest.mark.parametrize(
    "head", [b"\xed\xab\xee\xdb\x03\x00", b"!<arch>\ndebian-binary   1767225600"], ids=["rpm", "deb"]
)
async def test_package_is_named_as_no_bundle(driver: Releases, tmp_path: Path, head: bytes) -> None:
    (tmp_path / "package").write_bytes(head + bytes(100))
    with pytest.raises(Problem, match="is an RPM or a deb, but an update needs a bundle"):
        await driver.verify(tmp_path / "package")


async def test_bundle_and_list_of_another_key_are_foreign(driver: Releases, tmp_path: Path) -> None:
    stranger = Publisher(tmp_path / "stranger")
    for call in (driver.verify(stranger.bundle("0.10.0")), driver.verify_list(*stranger.write_list())):
        with pytest.raises(Problem) as refusal:
            await call
        assert refusal.value.code == "release-foreign"
        assert installable.run("ssh-keygen", "-lf", stranger.key).split()[1] in refusal.value.detail


async def test_list_has_the_newest_bundle_first(driver: Releases, publisher: Publisher) -> None:
    listed = await driver.verify_list(*publisher.write_list())
    assert [release.version for release in listed.releases] == ["0.10.0", "0.9.0"]
    assert round((listed.expires_ms / 1000 - time.time()) / 86400) == 30
    newest = listed.releases[0]
    assert await driver.verify(publisher.mirror / newest.file) == VerifiedBundle(
        newest.version, newest.sha256, newest.size_bytes, newest.platforms
    )


async def test_changed_or_malformed_list_is_refused(driver: Releases, publisher: Publisher) -> None:
    data, signature = publisher.write_list()
    outside = [{"version": "1.0", "file": "../key", "sha256": "0" * 64, "size_bytes": 1}]
    for code, files in (
        ("release-changed", (data.replace(b"0.10.0", b"0.11.0"), signature)),
        ("release-changed", (data, b"<html>404</html>")),
        ("release-list-invalid", publisher.write_list(releases=outside)),
    ):
        with pytest.raises(Problem) as refusal:
            await driver.verify_list(*files)
        assert refusal.value.code == code


async def test_request_can_be_repeated_and_excludes_others(driver: Releases, bundle: Path) -> None:
    assert await driver.result("a") is None
    for _ in range(2):
        await driver.request(ReleaseRequest(id="a", action="install", version="0.10.0", bundle=str(bundle)))
    with pytest.raises(Problem) as refusal:
        await driver.request(ReleaseRequest(id="b", action="rollback", version="0.9.0"))
    assert refusal.value.code == "release-busy"
    result = await driver.result("a")
    assert result is not None
    assert result.state == "running"
    assert await driver.result("b") is None
