"""Makes the VMs of a cluster the hosts of an inventory."""

from __future__ import annotations

import os
import re
from typing import Any, Final

from ansible.errors import AnsibleParserError
from ansible.plugins.inventory import BaseInventoryPlugin, Constructable
from ansible.utils.unsafe_proxy import wrap_var

from ..module_utils.api import Api, Json, Problem

DOCUMENTATION = """
name: vms
short_description: The VMs of a girginosvm cluster
description:
  - Reads a file whose name ends in C(girginosvm.yml) or C(girginosvm.yaml).
  - A host is named C(NAME) in the project C(default), and C(NAME.PROJECT) in others.
  - Its groups are C(girginosvm), C(project_NAME), C(node_NAME), C(state_NAME) and C(tag_NAME).
  - Each field of C(girginosvm vm list -f json) is a variable, such as C(girginosvm_memory_mb).
  - I(api_url), I(api_token), I(api_ca) and I(filter) can be templates, such as a lookup.
author: girginosvm
extends_documentation_fragment: constructed
options:
  plugin:
    description: Name of this plugin.
    required: true
    choices: [girginosvm.cluster.vms]
  api_url:
    description: Address of a node, such as C(https://192.0.2.11:1996).
    type: str
    env: [{name: GIRGINOSVM_API}]
  api_token:
    description: An API token. The role viewer is enough.
    type: str
    env: [{name: GIRGINOSVM_API_TOKEN}]
  api_ca:
    description: File with the only CA to trust. Without it, the CAs of the system are trusted.
    type: path
    env: [{name: GIRGINOSVM_API_CA}]
  filter:
    description: Only VMs that meet these conditions, written as for C(girginosvm vm list --filter).
    type: str
    default: ""
  page_size:
    description: VMs to read with one request, at most 1000.
    type: int
    default: 1000
"""

EXAMPLES = """
plugin: girginosvm.cluster.vms
filter: project=default
groups:
  large: girginosvm_memory_mb >= 8192
keyed_groups:
  - {key: girginosvm_image, prefix: image}
"""

_TEMPLATED_OPTIONS: Final = ("api_url", "api_token", "api_ca", "filter")
_PLAIN_NAME: Final = re.compile(r"\w[\w.-]*")
_RESERVED_NAMES: Final = ("localhost", "all", "ungrouped", "girginosvm")


class InventoryModule(BaseInventoryPlugin, Constructable):  # type: ignore[misc]
    """Ansible looks for a class of this name."""

    NAME = "girginosvm.cluster.vms"

    def verify_file(self, path: str) -> bool:
        """Return whether this file is meant for the plugin."""
        return path.endswith(("girginosvm.yml", "girginosvm.yaml")) and bool(super().verify_file(path))

    def parse(self, inventory: Any, loader: Any, path: str, cache: bool = True) -> None:
        """Add all VMs, or none if a page cannot be read."""
        super().parse(inventory, loader, path, cache)
        for name, value in self._read_config_data(path).items():
            if not self.has_option(name):  # A misspelled filter would select every VM.
                raise AnsibleParserError(f"unknown option {name}; see ansible-doc -t inventory {self.NAME}")
            if name in _TEMPLATED_OPTIONS and self.templar.is_template(value):
                self.set_option(name, self._evaluate(name, value))
        try:
            api = Api(self.get_option("api_url"), self.get_option("api_token"), self.get_option("api_ca"))
            vms = list(api.items("/v1/vms", limit=self.get_option("page_size"), filter=self.get_option("filter")))
        except Problem as problem:
            raise AnsibleParserError(str(problem)) from None
        self.inventory.add_group("girginosvm")
        for vm in vms:
            self._add_vm(vm)

    def _evaluate(self, name: str, template: str) -> str:
        """Return the value of an option's template. An empty one would select every VM, or trust every public CA."""
        text = str(self.templar.template(template) or "").strip()
        if not text:
            raise AnsibleParserError(f"the template of {name} gives no value; check its lookup, or remove the option")
        return os.path.expanduser(text) if name == "api_ca" else text

    def _add_vm(self, vm: Json) -> None:
        host = self.inventory.add_host(_host_name(vm), group="girginosvm")
        for group in _group_names(vm):
            self.inventory.add_host(host, group=self.inventory.add_group(group))
        # Tenants write some of these texts. Unless they are marked, Ansible evaluates them as templates.
        variables = wrap_var(_variables(vm))
        for name, value in variables.items():
            self.inventory.set_variable(host, name, value)
        strict = self.get_option("strict")
        self._set_composite_vars(self.get_option("compose"), variables, host, strict=strict)
        self._add_host_to_composed_groups(self.get_option("groups"), variables, host, strict=strict)
        self._add_host_to_keyed_groups(self.get_option("keyed_groups"), variables, host, strict=strict)

    def _compose(self, *args: Any, **kwargs: Any) -> Any:
        """Mark what an expression makes of such texts, too."""
        return wrap_var(super()._compose(*args, **kwargs))


def _host_name(vm: Json) -> str:
    """Return a name that no VM of another project can take. Host names cannot be marked, so odd ones become the ID."""
    name: str = vm["name"] if vm["project"] == "default" else f"{vm['name']}.{vm['project']}"
    is_usable = _PLAIN_NAME.fullmatch(name) and "." not in vm["name"] and name not in _RESERVED_NAMES
    return name if is_usable else str(vm["id"])


def _group_names(vm: Json) -> list[str]:
    names = [f"{field}_{vm[field]}" for field in ("project", "node", "state")] + [f"tag_{tag}" for tag in vm["tags"]]
    return [re.sub(r"\W", "_", name) for name in names]


def _variables(vm: Json) -> Json:
    variables = {f"girginosvm_{field}": value for field, value in vm.items()}
    if addresses := [address for address in vm["addresses"] if "/" not in address]:
        variables["ansible_host"] = addresses[0]
    return variables
