"""Installs and uses girginosvm on a host without internet, and shows that nothing tried to reach any other address."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from tests.support.lab import installable
from tests.support.lab.namespaces import wait_until
from tests.support.lab.systemd_host import SystemdHost

pytestmark = pytest.mark.lab

ADDRESS = "192.0.2.1"
PREPARE = f"""{installable.PREPARE}
rm -f dev/kvm
"""
# The only way out is a cable whose other end answers nothing. DNS servers are behind it, too.
NETWORK = f"""
ip link add internet type veth peer name nowhere
ip link set nowhere up
ip address add {ADDRESS}/24 dev internet
ip link set internet up
ip route add default via 192.0.2.254
echo nameserver 192.0.2.53 >/etc/resolv.conf
nft -f - <<END
table inet attempts {{
    set seen {{ type ipv4_addr . inet_proto . inet_service; flags dynamic; }}
    set seen6 {{ type ipv6_addr . inet_proto . inet_service; flags dynamic; }}
    chain output {{
        type filter hook output priority 0
        oifname internet meta l4proto {{ tcp, udp }} add @seen {{ ip daddr . meta l4proto . th dport }}
        oifname internet meta l4proto {{ tcp, udp }} add @seen6 {{ ip6 daddr . meta l4proto . th dport }}
    }}
}}
END
"""


def attempts(host: SystemdHost) -> list[Any]:
    """Where programs of the host have sent packets to: addresses, protocols and ports."""
    sets = [
        entry["set"] for entry in json.loads(host.run("nft", "-j", "list", "sets").stdout)["nftables"] if "set" in entry
    ]
    return [element for entry in sets if entry["table"] == "attempts" for element in entry.get("elem", ())]


def test_nothing_leaves_a_host_without_internet(tiny: Path, tmp_path: Path) -> None:
    package = installable.build_package(tmp_path)
    dependencies = installable.build_distribution(tmp_path / "distribution", package).parent
    key = installable.create_key(tmp_path / "key")
    with SystemdHost("h1", prepare=PREPARE) as host:
        host.run("bash", "-euc", NETWORK)
        shutil.copy(installable.build_bundle(tmp_path, package, key, dependencies), host.files / "root/install.sh")
        shutil.copy(tiny, host.files / "root/tiny.qcow2")
        assert "this host runs VMs" in host.run("bash", "/root/install.sh", "--mode=center", timeout=300).stderr

        password = (host.files / "var/lib/girginosvm/pki/first-password").read_text().strip()
        panel = ("curl", "-ksSf", f"https://{ADDRESS}:1997")
        assert "<!doctype html>" in host.run(*panel).stdout
        account = json.dumps({"email": "admin@local", "password": password})
        host.run(*panel[:2], "--json", account, f"{panel[2]}/v1/auth/login")

        host.run("girginosvm", "image", "upload", "tiny", "--file", "/root/tiny.qcow2")
        host.run("girginosvm", "vm", "create", "web", "--image", "tiny", "--memory", "128")

        def is_running() -> bool:
            return json.loads(host.run("girginosvm", "vm", "list", "-f", "json").stdout)[0]["state"] == "running"

        wait_until(is_running, 120, "the VM")
        host.run("girginosvm", "doctor", check=False)
        assert attempts(host) == []

        host.run("bash", "-c", "echo >/dev/udp/192.0.2.99/53")
        assert len(attempts(host)) == 1
