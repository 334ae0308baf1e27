"""The actions on images and exports of VMs. Like those on backups, walks draw them only on request."""


def _name(c):
    return c.one(*(f"template{number}" for number in range(9)))


def _export(c):
    return c.item("ListExports", lambda export: True).id


EXPORT_COMMANDS = {
    "CreateImage": (30, lambda c: {"vm": c.suitable_vm().name, "name": _name(c)}),
    "ExportVm": (40, lambda c: {"vm": c.suitable_vm().name, "type": c.one("ova", "qcow2")}),
    "RemoveExport": (10, lambda c: {"export": _export(c)}),
    "ChangeImage": (5, lambda c: {"image": c.image(), "name": _name(c)}),
}
