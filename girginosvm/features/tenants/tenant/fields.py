"""The fields that several requests about tenants have."""

from typing import Annotated, Literal

from girginosvm.core.fields import field

RoleName = Annotated[
    Literal["owner", "member", "reader"], field("reader: read only; member: also manage VMs; owner: also manage users.")
]
Id = Annotated[str, field("An ID.", max_length=64)]
UserRef = Annotated[str, field("E-mail address or ID of the user.", min_length=1, max_length=254)]
OptionalHash = Annotated[str, field("SHA-256 of a secret in hex, or empty.", max_length=64)]
PasswordHash = Annotated[str, field("Hash of a password (argon2id), or empty.", max_length=200)]
NewPassword = Annotated[str, field("New password, at least 12 characters.", max_length=256, sensitive=True)]
CurrentPassword = Annotated[str, field("Current password; empty for a user who has none yet.", max_length=256)]
Code = Annotated[str, field("Code of the authenticator app, or a recovery code.", max_length=64)]
