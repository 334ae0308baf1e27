"""The names under which the help, the manual and all hints show the commands of the command line.

An action keeps the name under which its command was released, and that name keeps working.
"""

from __future__ import annotations

from typing import Final, NamedTuple

# From the released name to the shown one. A command without a line keeps its name, with a verb of `_VERBS`.
#
#   "vpc *": "net vpc *"                  all commands with these first words, except those with a line of their own
#   "node show --cpu"                     a form of `node show`, which this option selects
#   "node set --overcommit=percent"       a form whose option takes the value of the released option --percent
#   "plan set --*"                        a form that each of its options selects, unless `plan set` has the option
SHOWN: Final[dict[str, str]] = {
    # VMs and images
    "export *": "vm exports *",  # `vm export list` exports the VM with the name "list"
    "image distribution list": "image list --distributions",
    "image mirror list": "image list --mirror",
    "placement rule *": "vm placement rule *",
    "plan contents set": "plan set --*",
    "plan traffic list": "plan list --traffic",
    "plan traffic rm": "plan set --no-traffic-limit",
    "plan traffic set": "plan set --traffic-limit=volume",
    "schedule *": "vm schedule *",
    "vm address list": "vm show --addresses",
    "vm availability": "vm show --availability",
    "vm cloud-init get": "vm show --user-data",
    "vm cloud-init set": "vm set --user-data=file",
    "vm device list": "vm show --devices",
    "vm disk resize": "vm disk set --size=size",
    "vm import screenshot": "vm import show --screenshot",
    "vm import-host cancel": "vm import cancel --from-host",
    "vm import-host finish": "vm import finish --from-host",
    "vm import-host resume": "vm import resume --from-host",
    "vm import-host scan": "vm import --scan",
    "vm import-host start": "vm import --from-host",
    "vm local": "vm list --local",
    "vm migrate-cancel": "vm migrate --cancel",
    "vm order list": "vm list --orders",
    "vm order rm": "vm set --no-order",
    "vm order set": "vm set --order",
    "vm order show": "vm show --order",
    "vm serial": "vm console --log",
    "vm ssh-command": "vm show --ssh",
    "vm start-order list": "vm list --start-order",
    "vm start-order rm": "vm set --remove-start-after=after",
    "vm start-order set": "vm set --add-start-after=after",
    "vm suspend": "vm billing suspend",
    "vm traffic": "vm show --traffic",
    "vm unsuspend": "vm billing suspend --undo",
    # The state of the cluster
    "center status": "status --centers",
    "checklist show": "status --checklist",
    "cluster encryption status": "status --encryption",
    "health": "status --health",
    "incident": "status --incident",
    "membership status": "status",
    "quorum": "status --quorum",
    "storage health": "status --storage",
    # Nodes
    "cpu-model list": "node list --cpu-models",
    "device list": "node list --devices",
    "device mapping *": "node device mapping *",
    "membership drain": "node maintenance on --drain",
    "membership lead": "node set --leader=order",
    "membership undrain": "node maintenance off --drain",
    "node cordon": "node maintenance on --cordon",
    "node cpu": "node show --cpu",
    "node disks": "node list --disks",
    "node domain": "node set --domain=domain",
    "node downtime": "node maintenance status --downtime",
    "node evacuation": "node maintenance status",
    "node host-key": "node install --show-host-key",
    "node log": "node show --log",
    "node migration-network": "node set --migration-network=migration-network",
    "node network": "node interface list",
    "node numa": "node list --numa",
    "node overcommit": "node set --overcommit=percent",
    "node packages": "node list --packages",
    "node packages check": "node upgrade --check",
    "node tags": "node set --tag=tag",
    "node uncordon": "node maintenance off --cordon",
    "node upgrade *": "node run *",
    "node upgrade output": "node run status --log",
    # The cluster
    "backup download": "cluster backup download",
    "backup list": "cluster backup list",
    "backup rm": "cluster backup delete",
    "backup run": "cluster backup run",
    "backup show": "cluster backup show",
    "balance *": "cluster balance *",
    "balance plan": "cluster balance status --plan",
    "center *": "cluster center *",
    "center certificate *": "cluster certificate *",
    "center certificate acme": "cluster certificate set --acme",
    "checklist dismiss": "cluster checklist dismiss",
    "checklist restore": "cluster checklist dismiss --undo",
    "cluster encryption off": "cluster encryption set --no-enabled",
    "cluster encryption on": "cluster encryption set --enabled",
    "cluster selftest report": "cluster selftest show --anonymous",
    "cpu-model *": "cluster cpu-model *",
    "cpu-model ignore": "cluster cpu-model set --ignore-feature=feature",
    "cpu-model reset": "cluster cpu-model set --reset",
    "installation *": "cluster installation *",
    "membership *": "cluster *",
    "membership remove": "cluster remove",
    "module *": "cluster module *",
    "module audit": "cluster module list --history",
    "module disable": "cluster module set --no-enabled",
    "module enable": "cluster module set --enabled",
    "module key rm": "cluster module key set --remove",
    "module license": "cluster module set --license",
    "restore": "cluster backup restore",
    "safeguard *": "cluster safeguard *",
    "update mirror rm": "update mirror set --remove",
    "witness add": "cluster join --witness",
    # Networks and firewall
    "arpguard *": "net gateway *",
    "arpguard status": "net list --gateways",
    "arpguard unpin": "net gateway pin --undo",
    "fw api allow": "fw set --allow-api",
    "fw api deny": "fw set --deny-api",
    "fw api list": "vm list --api-access",
    "fw group enforce": "fw group set --enforce",
    "fw group release": "fw group set --no-enforce",
    "fw preset": "fw set --preset=name",
    "ipam *": "net address *",
    "ipam history": "net address list --history",
    "ipam leases": "net address list",
    "ipam reservations": "net address list --reserved",
    "net pool *": "net *",
    "net pool import": "net create --file=file",
    "rdns *": "net rdns *",
    "rdns zone": "net rdns list --zone-file",
    "vpc *": "net vpc *",
    # Storage and backups
    "backup copy": "vm backup copy",
    "backup deleted list": "vm backup list --deleted",
    "backup key add": "backup key add",  # the key exists already
    "backup report set": "alert channel set --backup-report=at",
    "backup report show": "vm backup status --report",
    "backup scan": "vm backup scan",
    "backup site list": "backup site status --destinations",
    "backup status": "vm backup status",
    "backup undelete": "vm backup undelete",
    "storage disk forget": "storage disk delete --keep-data",
    "storage pool overcommit": "storage pool set --overcommit=percent",
    "vm backup restore-all": "vm backup restore --all",
    "vm backup screenshot": "vm backup show --screenshot",
    # High availability
    "drbd promote": "vm recover --from-replica",
    "drbd recover": "ha repair",
    "drbd status": "ha status --replicas",
    "ha flaps": "ha status --flaps",
    "ha history": "ha status --history",
    "ha outages": "ha what-if --all",
    "ha pause": "ha set --pause",
    "ha prepare": "ha protect",
    "ha probes": "ha status --probes",
    "ha promote": "vm recover --failover",
    "ha reserve list": "ha status --reserves",
    "ha resume": "ha set --resume",
    "ha screenshot": "ha explain --screenshot",
    "ha summary": "ha status --summary",
    "ha test": "ha drill --run",
    "ha unflap": "ha set --end-hold",
    "ha unprepare": "ha unprotect",
    # Monitoring
    "alert channel deliveries": "alert channel show --deliveries",
    "alert silence": "alert silence create",
    "alert silence end": "alert silence delete",
    "doctor settings": "doctor --settings",
    "operation results": "operation show --results",
    "retention *": "event retention *",
    "run-script": "doctor run-script",
    # Users
    "access revoke": "access revoke",  # the opposite of `access grant`
    "ssh-key *": "user ssh-key *",
    "user disable": "user set --no-enabled",
    "user enable": "user set --enabled",
    "user passkey recovery-codes": "user recovery-codes --passkey",
    "user totp confirm": "user totp enable --confirm",
    "user totp recovery-codes": "user recovery-codes",
    "user totp show": "user show --totp",
    "user unlock": "user set --unlock",
    # Customers
    "customer availability": "customer show --availability",
    "customer end": "customer delete --with-data",
    "customer language set": "customer set --language=language",
    "customer language show": "customer show --language",
    "customer quota": "customer set --quota",
    "customer unsuspend": "customer suspend --undo",
    "offer ports list": "offer list --ports",
    "offer ports rm": "offer delete --ports",
    "offer ports set": "offer create --ports",
    "portal certificate acme": "portal certificate set --acme",
    "portal mail set": "portal set --mail",
    "portal mail status": "portal status --mail",
    "quota default set": "quota set --default",
    "quota default show": "quota show --default",
    "quota list": "quota show --all",
    "usage intervals": "customer usage --intervals",
    "usage list": "customer usage",
}
# The listed commands that consist of forms only, with their summaries.
ONLY_FORMS: Final = {
    "cluster encryption set": "Switch the encryption between the nodes on or off",
    "cluster module set": "Switch a module on or off, or install its licence",
    "node set": "Change the tags, failure domain or other settings of a node",
}
ANY_OPTION: Final = "--*"
_VERBS: Final = {"add": "create", "rm": "delete", "remove": "delete", "revoke": "delete", "get": "show"}


class Shown(NamedTuple):
    """How a command is shown: as the ``listed`` command itself, or as a form of it if it has a ``selector``."""

    listed: str
    selector: str = ""  # the option that selects the form, with its dashes
    option: str = ""  # the released option whose value the selector takes, without dashes

    @property
    def name(self) -> str:
        """The name with the selector, as a text mentions the command."""
        return self.listed if self.selector in ("", ANY_OPTION) else f"{self.listed} {self.selector}"


def shown(released: str) -> Shown:
    """Return how the command with this released name is shown."""
    listed, dashes, form = (SHOWN.get(released) or _derived_name(released)).partition(" --")
    selector, _, option = form.partition("=")
    return Shown(listed, dashes.lstrip() + selector, option)


def shown_name(released: str) -> str:
    """Return the name by which texts mention the command with this released name."""
    return shown(released).name


def _derived_name(released: str) -> str:
    start, _, verb = released.rpartition(" ")
    if not start:
        return released
    group, rest = start, _VERBS.get(verb, verb)
    while group:
        if other := SHOWN.get(f"{group} *"):
            return other[:-1] + rest
        group, _, word = group.rpartition(" ")
        rest = f"{word} {rest}"
    return rest
