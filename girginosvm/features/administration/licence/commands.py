"""Commands that switch modules on and off, and store licences and the key that they are checked with."""

from typing import Annotated, ClassVar, Final, cast

from girginosvm.core import licences
from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, InUse, Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.licences import MAX_FILE_CHARACTERS, MODULE_NAMES, ModuleName
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.licence import service
from girginosvm.features.administration.licence.catalogue import MODULES, first_objects
from girginosvm.features.administration.licence.queries import Module, describe
from girginosvm.state.tx import Tx

_MAX_NAMES: Final = 5


class _ModuleCommand(Command, frozen=True, kw_only=True):
    module: Annotated[str, field(f"The module: {', '.join(MODULE_NAMES)}.", resource="module", max_length=63)]

    @property
    def name(self) -> ModuleName:
        """The module's name, which the agent has looked up before the command entered the log."""
        return cast("ModuleName", self.module)


def _store(tx: Tx, module: ModuleName, column: str, value: str | int, event: str, **values: str) -> Module:
    tx.execute("INSERT OR IGNORE INTO module VALUES (?, 1, '')", (module,))
    tx.execute(f"UPDATE module SET {column} = ? WHERE name = ?", (value, module))
    tx.event(event, "module", module, event_text(event, name=module, **values))
    return describe(tx, module, tx.log_time_ms)


def _remove_licence(tx: Tx, module: ModuleName) -> Module:
    return _store(tx, module, "licence", "", "module.licence-removed")


@action(
    "POST /v1/modules/{module}/enable",
    cli="module enable",
    permission="module.change",
    summary="Switch a module on",
    audit="enable module {module}",
    response=Module,
    levels=(3,),
    examples=("girginosvm cluster module set --enabled ha-vm",),
)
class EnableModule(_ModuleCommand, frozen=True, kw_only=True):
    """All modules are enabled at first."""

    def apply(self, tx: Tx) -> Module:
        return _store(tx, self.name, "enabled", 1, "module.enabled")


@action(
    "POST /v1/modules/{module}/disable",
    cli="module disable",
    permission="module.change",
    summary="Switch a module off",
    audit="disable module {module}",
    response=Module,
    levels=(3,),
    examples=("girginosvm cluster module set --no-enabled vpc",),
)
class DisableModule(_ModuleCommand, frozen=True, kw_only=True):
    """Commands that create objects of the module are then refused. A module that is in use cannot be disabled."""

    def apply(self, tx: Tx) -> Module:
        if names := first_objects(tx, self.name, _MAX_NAMES + 1):
            shown = ", ".join(names[:_MAX_NAMES] + ["..."] * (len(names) > _MAX_NAMES))
            detail = phrase("cannot disable the module {name}: it is used by {users}", name=self.name, users=shown)
            raise InUse("module-in-use", detail, hint=MODULES[self.name].overview)
        return _store(tx, self.name, "enabled", 0, "module.disabled")


@action(
    "POST /v1/modules/{module}/license",
    cli="module license",
    permission="module.change",
    summary="Install or remove the licence of a module",
    audit="change the licence of module {module}",
    response=Module,
    levels=(3,),
    examples=(
        "girginosvm cluster module set --license ha-vm --file ha-vm.lic",
        "girginosvm cluster module set --license ha-vm --remove",
    ),
)
class SetLicence(_ModuleCommand, frozen=True, kw_only=True):
    """The licence is checked on the node, without contacting a server. It replaces the previous licence. In REST, the
    body may also be the file itself."""

    body_field: ClassVar[str] = "document"

    document: Annotated[str, field("The licence.", max_length=MAX_FILE_CHARACTERS, file="file")] = ""
    remove: Annotated[bool, field("Remove the licence.")] = False

    def validate(self) -> None:
        if bool(self.document.strip()) == self.remove:
            detail = phrase("give either a licence with --file, which must not be empty, or --remove")
            raise Invalid("body-invalid", detail, errors=(field_error("/document", detail),))

    def apply(self, tx: Tx) -> Module:
        if self.remove:
            return _remove_licence(tx, self.name)
        terms = verified_terms(service.vendor_key(tx), self.document)
        if terms.module != self.name:
            detail = phrase("the licence is for the module {other}, not for {name}", other=terms.module, name=self.name)
            raise Invalid(
                "licence-foreign", detail, hint=f"girginosvm cluster module set --license {terms.module} --file FILE"
            )
        if terms.ends_ms <= tx.log_time_ms:
            detail = phrase("the licence expired on {day}", day=terms.expires)
            raise Invalid("licence-expired", detail, hint=phrase("ask the vendor for a new one"))
        if tx.log_time_ms < terms.starts_ms:
            detail = phrase("the licence is not valid before {day} (UTC)", day=terms.starts)
            raise Invalid("licence-expired", detail, hint=phrase("install it on that day"))
        return _store(tx, self.name, "licence", self.document, "module.licensed", expires=terms.expires)


def verified_terms(key: service.VendorKey | None, document: str) -> licences.Terms:
    """Return the terms of a licence file. Raises a problem unless the owner of the key has signed them."""
    if key is None:
        detail = phrase(
            "the licence cannot be checked, because the cluster has no vendor's key; without such a key, all "
            "modules are free"
        )
        raise Conflict("licence-key-missing", detail, hint="girginosvm cluster module key set --file vendor.pub")
    licence = licences.parse(document)
    if not licence.is_signed_by(key.public_key):
        raise licences.invalid_licence(phrase("the licence was changed, or it is signed with another vendor's key"))
    return licence.terms


@action(
    "POST /v1/modules/key",
    cli="module key set",
    permission="module.change",
    summary="Store the vendor's public key, so that modules need licences",
    audit="set the key for licences",
    response=dict[str, str],
    levels=(3,),
    examples=("girginosvm cluster module key set --file vendor.pub",),
)
class SetVendorKey(Command, frozen=True, kw_only=True):
    """Modules without a licence work for 30 more days. Licences that were signed with another key are removed."""

    body_field: ClassVar[str] = "document"

    document: Annotated[str, field("The Ed25519 public key in PEM format.", max_length=4096, file="file")]

    def validate(self) -> None:
        licences.read_public_key(self.document)  # a private key must not enter the log

    def apply(self, tx: Tx) -> dict[str, str]:
        key = licences.read_public_key(self.document)
        sql = "INSERT INTO module_key VALUES (1, ?, ?) ON CONFLICT DO UPDATE SET public_key = excluded.public_key"
        tx.execute(sql, (key, tx.log_time_ms))
        tx.event("module.key-set", "module", "key", event_text("module.key-set", key=key))
        for module in MODULE_NAMES:
            if (licence := service.stored_licence(tx, module)) and not licence.is_signed_by(key):
                _remove_licence(tx, module)
        return {"key": key}


@action(
    "DELETE /v1/modules/key",
    cli="module key rm",
    permission="module.change",
    summary="Remove the vendor's public key, so that all modules are free",
    audit="remove the key for licences",
    response=dict[str, str],
    levels=(3,),
)
class RemoveVendorKey(Command, frozen=True, kw_only=True):
    """The licences stay, and are valid again when the same key is set."""

    def apply(self, tx: Tx) -> dict[str, str]:
        tx.execute("DELETE FROM module_key")
        tx.event("module.key-removed", "module", "key", event_text("module.key-removed"))
        return {"key": ""}
