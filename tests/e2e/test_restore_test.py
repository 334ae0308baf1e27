"""A real guest passes its restore test, while the original keeps running."""

from __future__ import annotations

import base64
from pathlib import Path

import pytest

from tests.support.lab.cluster import LabCluster
from tests.support.lab.serial_guest import Guest
from tests.support.node_processes import LocalApi
from tests.support.vm_pair import wait_for_end

pytestmark = [pytest.mark.lab, pytest.mark.soak]


def test_guest_boots_without_network_and_is_deleted(tiny: Path) -> None:
    with LabCluster(1) as cluster:
        cluster.start_nodes(tiny)
        node, host = cluster.nodes["h1"], cluster.hosts["h1"]
        api, share, guest = LocalApi(host.root), cluster.state / "share", Guest(node)
        share.mkdir()
        api.call("POST", "/v1/backup-destinations", {"name": "nas", "kind": "local", "path": str(share)})
        node("vm", "create", "web", "--image", "tiny", "--memory", "192", "--network", "lab")
        guest.wait_for_boot()
        api.wait_for("/v1/vms/web", lambda vm: vm["agent"])
        started = api.call("POST", "/v1/vms/web/backups", {})
        assert wait_for_end(api, started)["state"] == "done"
        path = f"/v1/vm-backups/{started['backup']}"
        pool = (Path(host.root) / node("vm", "show", "web")["disks"][0]["path"].lstrip("/")).parent
        files = set(pool.iterdir())

        started = api.call("POST", f"{path}/verify", {"boot": True})
        (temporary,) = (vm for vm in api.call("GET", "/v1/vms")["items"] if vm["name"] != "web")
        assert api.call("GET", f"/v1/vms/{temporary['id']}")["nics"] == []
        assert wait_for_end(api, started)["state"] == "done"

        backup = api.call("GET", path)
        assert (backup["consistency"], backup["restore_test"]) == ("frozen", "passed")
        assert base64.b64decode(api.call("GET", f"{path}/screenshot")["png"]).startswith(b"\x89PNG")
        api.wait_for("/v1/vms", lambda page: len(page["items"]) == 1)
        assert (set(pool.iterdir()), guest.run("echo alive")) == (files, "alive")
