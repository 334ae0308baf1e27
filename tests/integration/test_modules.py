"""The manual's lines about modules, as printed, against a center with a fake host."""

from __future__ import annotations

import json
import os
import subprocess
import sys

from tests.integration.test_center_certificate import start_center
from tests.support.node_processes import REPO

COMMANDS = """
girginosvm cluster module list
girginosvm cluster module set --enabled   ha-vm
girginosvm cluster module set --no-enabled  vpc
girginosvm cluster module set --license  ha-vm --file ha-vm.lic
girginosvm cluster module set --license  ha-vm --remove
girginosvm cluster module list --history    --limit 50
"""
ROUTES = (
    'curl -sS -H "Authorization: Bearer $TOKEN" https://center.example.net:1997/v1/modules',
    'curl -sS -X POST -H "Authorization: Bearer $TOKEN" https://center.example.net:1997/v1/modules/ha-vm/enable',
    'curl -sS -X POST -H "Authorization: Bearer $TOKEN" --data-binary @ha-vm.lic '
    "https://center.example.net:1997/v1/modules/ha-vm/license",
    'curl -sS -H "Authorization: Bearer $TOKEN" "https://center.example.net:1997/v1/modules/audit?limit=50"',
)


def test_manual_lines_about_modules_work(start_node, tmp_path):
    node = start_node("n1").ready()
    port, cluster = start_center(node, "center.example.net"), node.call("GET", "/v1/membership")["cluster"]
    token = node.call("POST", "/v1/tokens", {"name": "vendor", "role": "admin"})["token"]
    programs = (
        f'girginosvm() {{ {sys.executable} -m girginosvm "$@"; }}\n'
        f'curl() {{ command curl --noproxy "*" --insecure --connect-to ::127.0.0.1:{port} "$@"; }}\n'
    )
    environment = {**os.environ, "PYTHONPATH": str(REPO), "GIRGINOSVM_ROOT": str(node.root), "TOKEN": token}

    def run(line, exit_code=0):
        options = {"cwd": tmp_path, "env": environment, "capture_output": True, "text": True, "timeout": 60}
        result = subprocess.run(["bash", "-c", programs + line], check=False, **options)
        assert result.returncode == exit_code, (line, result.stdout, result.stderr)
        return result.stdout + result.stderr

    sign = (
        "girginosvm cluster module sign ha-vm --signing-key vendor.key --expires 2099-12-31 --licensee Örnek --cluster"
    )
    run(f"{sign} {cluster} && {sign} another --file foreign.lic")
    assert "licence-key-invalid" in run("girginosvm cluster module key set --file vendor.key", 2)
    run("girginosvm cluster module key set --file vendor.pub")
    assert "licence-foreign" in run("girginosvm cluster module set --license ha-vm --file foreign.lic", 2)

    *_, audit = [run(line) for line in COMMANDS.strip().splitlines()]
    assert "module ha-vm got a licence until 2099-12-31" in audit
    assert "module-disabled" in run("girginosvm net vpc create inner --cidr 10.9.0.0/24", 6)

    listed, enabled, licensed, events = [json.loads(run(line)) for line in ROUTES]
    assert {module["name"]: module["state"] for module in listed["items"]}["vpc"] == "disabled"
    assert (enabled["state"], licensed["state"], licensed["licensee"]) == ("grace", "licensed", "Örnek")
    assert (events["items"][0]["kind"], events["items"][0]["actor"]) == ("module.licensed", "vendor")

    licence = tmp_path / "ha-vm.lic"
    licence.write_text(licence.read_text(encoding="utf-8"), encoding="utf-16", newline="\r\n")
    assert json.loads(run(f"{ROUTES[2]} -H 'Content-Type: application/json'"))["state"] == "licensed"
    licence.write_bytes(b"\xff\x00")
    assert json.loads(run(ROUTES[2]))["code"] == "body-invalid"
    assert node.call("GET", "/v1/admin/inventory")["modules"][0]["licensee"] == "Örnek"
