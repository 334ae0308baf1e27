"""PHP runs the module for WHMCS against a node, over TLS and with a token of the role billing."""

import itertools
import json
import re
import subprocess
import zlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from girginosvm.hypervisor.fake.state import FakeHostState
from tests.support.node_processes import REPO, create_qcow2
from tests.support.portal import run_portal

# It has no extension but curl, and prints each warning.
PHP = ("php", "-n", "-d", "extension=curl", "-d", "error_reporting=-1", "-d", "display_errors=stderr")
SECRET = "gizli-parola"
CLIENT = {
    "firstname": "Çağrı",
    "lastname": "O&#039;Şahin",
    "companyname": "&lt;b&gt;İş &amp; Co",
    "email": "c@is.example",
}
NUMBERS = itertools.count(1)


class Service:
    """A new service of a new client. Each call checks that no secret is logged or shown."""

    def __init__(self, node, server, **params):
        self.node, self.constants, self.tables = node, {}, {}
        self.params = server | {"serviceid": next(NUMBERS), "userid": next(NUMBERS), "clientsdetails": CLIENT}
        self.params |= {
            "configoption1": "small",
            "configoption2": "tiny",
            "domain": "shop",
            "password": SECRET,
        } | params
        self.path = f"/v1/vms/external:whmcs-service-{self.params['serviceid']}"
        self.customer = f"whmcs-client-{self.params['userid']}"

    def call(self, function, area="ADMINAREA", timeout_s=60, **params):
        constants = {area: True, "GIRGINOSVM_TIMEOUT": timeout_s} | self.constants
        request = json.dumps(
            {"function": function, "params": self.params | params, "constants": constants, "tables": self.tables}
        )
        command = [*PHP, REPO / "tests/support/whmcs.php"]
        php = subprocess.run(command, input=request, capture_output=True, text=True, check=False)
        assert (php.returncode, php.stderr) == (0, "")
        assert SECRET not in php.stdout
        assert self.params["serverpassword"] not in php.stdout
        self.output = output = json.loads(php.stdout)
        return output["result"]

    def run(self, *functions, **params):
        for function in functions:
            assert self.call(function, **params) == "success"
        return self

    def vm(self):
        return self.node.call("GET", self.path)

    def wait_for(self, state):
        return self.node.wait_for(self.path, lambda vm: vm["state"] == state)

    def record(self, *statuses, client="Active"):
        """Give the client these services in the database of WHMCS, this one first, and one of another module."""
        owner, first = self.params["userid"], self.params["serviceid"]
        services = [(first + 1000 * number, 1, status) for number, status in enumerate(statuses)] + [(-1, 2, "Active")]
        self.tables = {
            "tblclients": [{"id": owner, "status": client}],
            "tblproducts": [{"id": 1, "servertype": "girginosvm"}, {"id": 2, "servertype": "cpanel"}],
            "tblhosting": [
                {"id": number, "userid": owner, "packageid": product, "domainstatus": status}
                for number, product, status in services
            ],
        }
        return self

    def has_asked_for_the_end(self):
        return re.search(r"POST /v1/customers/\S+/end", self.output["log"]) is not None

    def wait_for_the_end(self):
        self.node.wait_for(f"/v1/customers/{self.customer}", lambda answer: answer.get("code") == "customer-missing")

    def vms_of_client(self):
        return [vm["name"] for vm in self.node.call("GET", f"/v1/vms?customer={self.customer}")["items"]]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    root = tmp_path_factory.mktemp("whmcs")
    with run_portal(root, module="tests.support.quick_traffic", GIRGINOSVM_BIND="127.0.0.1") as node:
        node.upload_image("tiny", create_qcow2(root / "tiny.qcow2"))
        for name, size in (("small", 1), ("large", 2), ("metered", 1)):
            node.call("POST", "/v1/plans", {"name": name, "vcpu": size, "memory_mb": 64 * size, "disk_gb": size})
        yield node


@pytest.fixture(scope="module")
def order(node):
    server = {
        "serverid": 3,
        "serverip": "127.0.0.1",
        "serverport": node.port,
        "serverpassword": node.call("POST", "/v1/tokens", {"name": "whmcs", "role": "billing"})["token"],
        "serveraccesshash": (node.root / "var/lib/girginosvm/pki/ca.crt").read_text(),
    }
    return lambda **params: Service(node, server, **params)


@pytest.fixture
def host(node):
    return FakeHostState(node.root / "var/lib/girginosvm/fake-host.json")


@pytest.mark.parametrize("line_end", ["\n", "\r\n", ""])
def test_connection_works_with_a_pasted_certificate(order, line_end):
    service = order()
    pasted = "\ufeff" + service.params["serveraccesshash"].replace("\n", line_end)
    assert service.call("TestConnection", serveraccesshash=pasted) == {"success": True, "error": ""}


@pytest.mark.parametrize(
    ("settings", "cause"),
    [
        ({"serveraccesshash": "", "serversecure": False}, "put ca.crt of the cluster into Access Hash"),
        ({"serverhostname": "other.localhost"}, "matches target host"),  # libcurl takes it for loopback, without DNS
        ({"serveraccesshash": "ca.crt"}, "field Access Hash"),
        ({"serverhostname": "https://127.0.0.1"}, "field Hostname"),
        ({"serverusername": "my shop"}, "field Username"),
        ({"serverpassword": "two\nlines"}, "field Password"),
        ({"serverpassword": "wrong"}, "token"),
    ],
)
def test_failed_connection_names_its_cause(order, settings, cause):
    answer = order().call("TestConnection", **settings)
    assert not answer["success"]
    assert cause in answer["error"]


def test_connection_fails_with_a_token_that_may_do_more(node, order):
    token = node.call("POST", "/v1/tokens", {"name": "mighty", "role": "admin"})["token"]
    assert "--role billing" in order(serverpassword=token).call("TestConnection")["error"]


def test_product_offers_the_plans_of_all_pages_and_the_images(node, order):
    names = {f"plan-{number}" for number in range(50)}
    for name in names:
        node.call("POST", "/v1/plans", {"name": name, "vcpu": 1, "memory_mb": 64, "disk_gb": 1})
    service = order()
    assert service.call("MetaData")["DefaultSSLPort"] == "1996"
    options = service.call("ConfigOptions")
    assert list(options) == ["Plan", "Image", "Network", "Storage pool", "Keep disks"]
    plans, images = (service.call(options[name]["Loader"].removeprefix("girginosvm_")) for name in ("Plan", "Image"))
    assert plans.keys() > names | {"small"}
    assert images == {"tiny": "tiny"}


def test_order_takes_text_as_people_type_it(node, order):
    key = Ed25519PrivateKey.generate().public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()
    service = order(domain=" IŞIK&amp;İğne.example ", configoption1=" Small", configoption2="other")
    fields = {"SSH Keys": f"\ufeff# mine\r\n{key} a&amp;b\r\n\r\n"}
    vm = service.run("CreateAccount", configoptions={"Image": "Tiny"}, customfields=fields).vm()
    assert (vm["name"], vm["state"], vm["plan"], len(vm["ssh_keys"])) == ("isik-igne-example", "running", "small", 1)
    assert service.output["saved"] == {"Username": "root", "Dedicated IP": vm["addresses"][0]}
    assert 'POST /v1/vms {"password":"(hidden)"' in service.output["log"]
    assert node.call("GET", f"/v1/customers/{service.customer}")["notes"] == "Çağrı O'Şahin, <b>İş & Co"


@pytest.mark.parametrize(
    ("params", "cause"),
    [
        ({"configoption1": ""}, "the product has no Plan"),
        ({"configoptions": {"Image": "<i>"}}, "&lt;i&gt;"),
        ({"configoptions": {"Extra disk": "1.5 TB"}}, "Extra disk must be a whole number of GB or TB"),
        ({"configoptions": {"Extra addresses": "2 GB"}}, "Extra addresses must be a number"),
        ({"configoptions": {"Location": "Mars"}}, "mars"),
        ({"password": SECRET * 30}, "password"),
        ({"customfields": {"SSH keys": "my key"}}, "key"),
        ({"customfields": {"SSH keys": f"-----BEGIN OPENSSH PRIVATE KEY-----\n{SECRET}"}}, "private key"),
    ],
)
def test_wrong_order_names_its_cause_and_creates_no_vm(order, params, cause):
    service = order(**params)
    assert cause in service.call("CreateAccount")
    assert service.vm()["code"] == "vm-missing"


def test_concurrent_orders_create_one_vm(order):
    service = order()
    with ThreadPoolExecutor() as pool:
        assert list(pool.map(service.call, ["CreateAccount"] * 4)) == ["success"] * 4
    assert service.vms_of_client() == ["shop"]


def test_order_that_has_timed_out_is_completed_by_the_next_call(node, order, host):
    service = order()
    node.pause()
    silence = service.call("TerminateAccount", timeout_s=1)
    node.resume()
    assert "no answer" in silence
    host.delay("domains.define", 2500)
    answer = service.call("CreateAccount", timeout_s=1)
    host.delay("domains.define", 0)
    assert "repeat the command" in answer
    assert service.run("CreateAccount").vm()["state"] == "running"
    assert service.vms_of_client() == ["shop"]


def test_vm_that_does_not_start_is_no_success(order, host):
    service = order()
    host.fail("domains.start", "vm-failed", "QEMU has ended", times=1000)
    answers = [service.call("CreateAccount") for _ in range(2)]
    service.run("TerminateAccount")
    with host.edit("faults") as faults:
        faults.clear()
    assert ["QEMU has ended" in answer for answer in answers] == [True, True]


def test_calls_leave_the_vms_of_other_services_alone(order):
    first = order().run("CreateAccount")
    before = first.vm()
    second = order(userid=first.params["userid"]).run("TerminateAccount", "CreateAccount")
    assert second.vm()["name"] == f"shop-{second.params['serviceid']}"
    second.run("SuspendAccount", "TerminateAccount")
    first.run("CreateAccount", "TerminateAccount", serverusername="staging")
    for function in ("CreateAccount", "SuspendAccount", "ChangePassword", "PowerOff", "TerminateAccount"):
        assert "belongs to another customer" in first.call(function, userid=9999)
    assert "not an addon" in first.call("TerminateAccount", addonId=5)
    after = first.vm()
    assert (after["id"], after["generation"], after["state"]) == (before["id"], before["generation"], "running")


def test_suspension_keeps_the_vm_off_and_shows_its_reason_as_text(node, order):
    service = order(clientsdetails=CLIENT | {"language": "turkish"}).run("CreateAccount")
    service.run("SuspendAccount", suspendreason="ğ" * 300)
    service.run("SuspendAccount", suspendreason="Ödenmemiş\r\n&lt;b&gt; %20")
    assert service.wait_for("stopped")["suspension"]["reason"] == "Ödenmemiş <b> %20"
    assert "<td>Ödenmemiş &lt;b&gt; %20</td>" in service.call("ClientArea", "CLIENTAREA")
    assert service.call("Start", "CLIENTAREA") == "Sunucu askıya alınmış."
    service.run("UnsuspendAccount", "UnsuspendAccount").wait_for("running")
    node.call("POST", f"/v1/customers/{service.customer}/suspend", {})
    assert "customer unsuspend" in service.call("UnsuspendAccount")


def test_reason_in_english_is_shown_as_it_was_typed(order):
    service = order().run("CreateAccount").run("SuspendAccount", suspendreason="Overdue on Payment")
    assert "<td>Overdue on Payment</td>" in service.call("ClientArea", "CLIENTAREA")


def test_plan_changes_in_both_directions_and_the_disk_only_grows(order):
    service = order().run("CreateAccount")
    vm = service.run("ChangePackage", "ChangePackage", configoption1="large").vm()
    assert (vm["plan"], vm["vcpu"], vm["memory_mb"], vm["disk_gb"]) == ("large", 2, 128, 2)
    assert "Reboot the server" in service.call("ClientArea", "CLIENTAREA")
    assert service.run("Reboot").vm()["restart_needed"] is False
    vm = service.run("ChangePackage").vm()
    assert (vm["plan"], vm["vcpu"], vm["memory_mb"], vm["disk_gb"]) == ("small", 1, 64, 2)


def test_options_of_the_order_are_delivered_and_follow_a_change_of_package(node, order):
    (name,) = (each["name"] for each in node.call("GET", "/v1/nodes")["items"])
    node.call("POST", f"/v1/nodes/{name}/tags", {"tags": ["istanbul", "ankara"]})
    for plan, size in (("sold", 1), ("sold-large", 4)):
        node.call("POST", "/v1/plans", {"name": plan, "vcpu": 1, "memory_mb": 64, "disk_gb": size})
        node.call("POST", f"/v1/plans/{plan}/contents", {"locations": ["istanbul", "ankara"]})
        node.call("POST", f"/v1/plans/{plan}/traffic", {"volume_gb": 1, "throttled_mbit_s": 10, "period": "order"})
    options = {
        "Extra addresses": 2,
        "Extra disk": "1 GB",
        "Extra traffic": "1TB",
        "Extra Backups": "4",
        "Location": "İstanbul",
    }
    service = order(configoption1="sold", configoptions=options, serverusername="options").run("CreateAccount")
    path = f"/v1/vms/external:options-service-{service.params['serviceid']}"

    def delivered():
        found = node.call("GET", f"{path}/order")
        return (
            len(found["addresses"]),
            found["disk_gb"],
            found["extra_traffic_gb"],
            found["extra_backups"],
            found["location"],
        )

    assert delivered() == (3, 2, 1024, 4, "istanbul")
    ((_, _, usage),) = service.run("UsageUpdate").output["updates"]
    assert usage["bwlimit"] == 1025 * 1024
    options |= {"Extra addresses": "None", "Extra disk": "2", "Extra traffic": 0}
    service.run("ChangePackage", "ChangePackage", configoption1="sold-large")
    assert delivered() == (1, 6, 0, 4, "istanbul")
    node.call("POST", f"/v1/nodes/{name}/tags", {"tags": ["istanbul"]})
    answer = service.call("ChangePackage", configoption1="sold-large", configoptions={"Location": "Ankara"})
    assert "does not run in ankara yet" in answer
    assert delivered() == (1, 6, 0, 4, "ankara")


def test_customer_ends_with_its_last_service_only_if_that_is_switched_on(order):
    service = order(configoption5="0").run("CreateAccount").record("Active")
    assert not service.run("TerminateAccount").has_asked_for_the_end()
    service.constants = {"GIRGINOSVM_END_CUSTOMERS": "yes"}
    assert "must be after-last-service" in service.call("TerminateAccount")
    service.constants = {"GIRGINOSVM_END_CUSTOMERS": "after-last-service"}
    for statuses in ((), ("Active", "Pending"), ("Active", "Suspended")):
        assert not service.record(*statuses).run("TerminateAccount").has_asked_for_the_end()
    service.record("Active", "Cancelled").run("TerminateAccount").wait_for_the_end()
    assert service.run("TerminateAccount", "CreateAccount").vm()["state"] == "running"


def test_customer_outlasts_its_vms_its_retained_disks_and_its_self_service(node, order):
    service = order(domain="lasting").run("CreateAccount").record("Cancelled", client="Closed")
    service.constants, path = {"GIRGINOSVM_END_CUSTOMERS": "after-last-service"}, f"/v1/customers/{service.customer}"
    for function in ("UsageUpdate", "TerminateAccount", "UsageUpdate"):
        assert not service.run(function).has_asked_for_the_end()
    (disk,) = (each for each in node.call("GET", "/v1/disks")["items"] if each["vm"] == "lasting")
    node.call("DELETE", f"/v1/disks/{disk['id']}/file")
    node.wait_for(f"{path}/end", lambda rest: not rest["retained_disks"])
    node.call("POST", f"{path}/settings", {"self_service": True})
    assert not service.run("UsageUpdate").has_asked_for_the_end()
    node.call("POST", f"{path}/settings", {"self_service": False})
    service.run("UsageUpdate").wait_for_the_end()


def test_closed_client_loses_its_customer_with_the_vms(order):
    service, other = order().run("CreateAccount"), order().run("CreateAccount")
    service.constants = {"GIRGINOSVM_END_CUSTOMERS": "when-closed"}
    for status, client in (("Cancelled", "Inactive"), ("Active", "Closed")):
        assert not service.record(status, client=client).run("UsageUpdate").has_asked_for_the_end()
    service.record("Cancelled", client="Closed")
    assert not service.run("UsageUpdate", serverusername="staging").has_asked_for_the_end()
    service.run("UsageUpdate").wait_for_the_end()
    assert (service.vm()["code"], other.vm()["state"]) == ("vm-missing", "running")


def test_password_reaches_the_guest_unchanged(node, order, host):
    service, password = order().run("CreateAccount"), f' {SECRET}ş&amp;"\\ '
    vm = node.wait_for(service.path, lambda vm: vm["agent"])
    service.run("ChangePassword", password=password)
    assert node.host_state()["passwords"][f"{vm['id']} root"] == zlib.crc32(password.encode())
    host.fail("guest_agents.set_password", "guest-agent-failed", "it does not answer")
    assert "qemu-guest-agent" in service.call("ChangePassword", "CLIENTAREA")


def test_client_area_shows_the_result_of_each_button(order):
    service = order().run("CreateAccount")
    buttons = service.call("ClientAreaCustomButtonArray")
    assert buttons == service.call("AdminCustomButtonArray")
    for label, state in {
        "Shut down": "Stopped",
        "Start": "Running",
        "Reboot": "Running",
        "Power off": "Stopped",
    }.items():
        assert f"<td>{state}</td>" in service.run(buttons[label], area="CLIENTAREA").call("ClientArea", "CLIENTAREA")
    assert service.call("Reboot", "CLIENTAREA") == "The server is off. Start it first."
    page = service.call("ClientArea", "CLIENTAREA", serveraccesshash="")
    assert page == '<div class="alert alert-warning">That did not work. Try again later, or contact support.</div>'


def test_sign_in_link_opens_the_vm_and_is_not_logged(node, order):
    service = order().run("CreateAccount")
    secret = service.call("ServiceSingleSignOn", "CLIENTAREA")["redirectTo"].rpartition("/")[2]
    assert secret not in service.output["log"]
    session = node.send("POST", "/v1/auth/link", {"secret": secret}, {"X-Requested-With": "portal"}).json
    assert (session["customer"], session["vm"]) == (service.customer, service.vm()["id"])


@pytest.mark.parametrize(
    ("plan", "counted", "limit"), [("small", "sent_bytes", 0), ("metered", "counted_bytes", 1 << 26)]
)
def test_usage_is_written_to_the_services_of_this_installation(node, order, plan, counted, limit):
    node.call("POST", "/v1/plans/metered/traffic", {"volume_gb": 1 << 16, "throttled_mbit_s": 10, "counts": "both"})
    service = order(configoption1=plan, serverusername=plan).run("CreateAccount")
    path = f"/v1/vms/external:{plan}-service-{service.params['serviceid']}/traffic"
    before = node.wait_for(path, lambda traffic: traffic["sent_bytes"])
    ((table, conditions, values),) = service.run("UsageUpdate").output["updates"]
    assert conditions == {"id": service.params["serviceid"], "userid": service.params["userid"], "server": 3}
    assert (table, values["diskusage"], values["bwlimit"]) == ("tblhosting", 1024, limit)
    assert 0 < before[counted] <= values["bwusage"] << 20 <= node.call("GET", path)[counted]


@pytest.mark.parametrize(("days", "kept"), [("", [True]), ("0", [])])
def test_termination_keeps_the_disks_as_the_product_says(node, order, days, kept):
    service = order(configoption5=days, domain=f"ended{days}").run("CreateAccount")
    assert "number of days" in service.call("TerminateAccount", configoption5="never")
    assert service.run("TerminateAccount", "TerminateAccount").vms_of_client() == []
    disks = node.call("GET", "/v1/disks")["items"]
    assert [bool(disk["purge_at"]) for disk in disks if disk["vm"] == f"ended{days}"] == kept
    assert service.run("CreateAccount").vm()["state"] == "running"
