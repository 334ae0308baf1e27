"""The fields with which the cluster, a project and a plan set their defaults. Null leaves a default as it is."""

from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.fields import field

_Reference = Annotated[str, msgspec.Meta(max_length=63)]
DefaultPool = Annotated[_Reference | None, field('Storage pool of new VMs; "": no default.', resource="pool")]
DefaultNetwork = Annotated[_Reference | None, field('Network of new VMs; "": no default.', resource="network")]
DefaultFirewall = Annotated[
    Literal["auto", "open", "web", "db", "ssh-only", "locked"] | None,
    field("Firewall preset of new VMs; auto: no default."),
]
DefaultProtection = Annotated[
    Literal["auto", "on", "off"] | None,
    field("Whether new VMs restart on another node if their host fails; auto: no default."),
]
_NAMES: Final = ("pool", "network", "firewall", "protection")


def changed_defaults(request: object) -> dict[str, str]:
    """Return the defaults that a request with these fields changes. An empty value removes the default."""
    given = {name: value for name in _NAMES if (value := getattr(request, name)) is not None}
    return {name: "" if value == "auto" else value for name, value in given.items()}
