"""Requests that the agent answers itself, because they need the secret of a provider or a connection to it."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import Name, field
from girginosvm.features.access.auth.responses import Session
from girginosvm.features.access.identity_provider import responses
from girginosvm.features.access.identity_provider.records import ProviderKind, ProviderRef

_Line = Annotated[str, field("", max_length=1024)]
_Lines = Annotated[tuple[_Line, ...], field("", max_length=100)]
_Provider = Annotated[str, field("Name of an OpenID Connect provider.", max_length=63)]
_Origin = Annotated[str, field("The public URL of the center at which the browser is.", max_length=260)]


class ProviderFields(AgentRequest, frozen=True, kw_only=True):
    """The settings and secrets of both kinds. None: not given."""

    idempotent = True

    map: Annotated[
        _Lines | None,
        field(
            "GROUP=ROLE; repeat it for each group. A user in several groups gets the highest role.",
            flag="map-group",
            former_flag="map",
        ),
    ] = None
    server: Annotated[
        _Line | None,
        field("oidc: the issuer, https://...; ldap: ldaps://HOST[:PORT], or ldap://HOST[:PORT] for StartTLS."),
    ] = None
    label: Annotated[
        Annotated[str, field("", max_length=60)] | None, field("What the sign-in page calls it; default: its name.")
    ] = None
    ca_cert: Annotated[
        Annotated[str, field("", max_length=16_384)] | None,
        field("Certificate of the server's CA, PEM; default: the CAs that the host trusts.", file="ca-cert"),
    ] = None
    client_id: Annotated[_Line | None, field("oidc: ID of the client that is registered at the provider.")] = None
    client_secret: Annotated[
        _Line | None, field("oidc: the client secret; a public client has none.", secret="seal")
    ] = None
    scopes: Annotated[
        _Lines | None,
        field(
            "oidc: scopes to request; default: openid, profile, email, and groups if the client may request it.",
            separated=True,
        ),
    ] = None
    groups_claim: Annotated[
        _Line | None, field("oidc: the claim with the groups, such as realm_access.roles; default: groups.")
    ] = None
    base_dn: Annotated[_Line | None, field("ldap: users are searched below this entry.")] = None
    bind_dn: Annotated[
        _Line | None, field("ldap: DN of the account that searches the directory; default: anonymous.")
    ] = None
    bind_password: Annotated[_Line | None, field("ldap: its password.", secret="seal")] = None
    user_filter: Annotated[
        _Line | None,
        field("ldap: search filter that finds the user {name}; default: by uid, sAMAccountName or userPrincipalName."),
    ] = None
    group_base_dn: Annotated[_Line | None, field("ldap: groups are below this entry; default: the base DN.")] = None
    group_filter: Annotated[
        _Line | None,
        field(
            "ldap: search filter that finds the groups of {dn} or {uid}; default: by memberOf, member, "
            "uniqueMember or memberUid."
        ),
    ] = None
    domains: Annotated[
        _Lines | None,
        field(
            "ldap: users may also sign in as DOMAIN\\NAME, or by a mail address, in these domains.",
            flag="login-domain",
            former_flag="domains",
            separated=True,
        ),
    ] = None
    primary_group: Annotated[
        bool | None, field("ldap: also use the user's primary group (primaryGroupID or gidNumber).")
    ] = None


@action(
    "POST /v1/identity-providers",
    cli="auth provider add",
    permission="provider.change",
    summary="Let operators sign in through OpenID Connect or LDAP",
    response=responses.IdentityProvider,
    status=201,
    positionals=("name",),
    examples=(
        "girginosvm auth provider create sso --kind oidc --server https://id.example.com/realms/staff "
        "--client-id girginosvm --client-secret-file secret.txt --map-group vm-admins=admin --map-group support=viewer",
        "girginosvm auth provider create corp --kind ldap --server ldaps://dc1.example.com --base-dn dc=example,dc=com "
        "--bind-dn search@example.com --bind-password-file password.txt --map-group vm-admins=admin",
    ),
)
class AddIdentityProvider(ProviderFields, frozen=True, kw_only=True):
    """A user is created as NAME@PROVIDER at the first sign-in, and each sign-in sets the user's role from the groups
    again. Only members of a mapped group can sign in. `auth provider test` shows whether the provider works.
    """

    name: Name
    kind: Annotated[ProviderKind, field("oidc: OpenID Connect; ldap: also Active Directory.")]


@action(
    "POST /v1/identity-providers/{provider}/settings",
    cli="auth provider set",
    permission="provider.change",
    summary="Change an identity provider",
    response=responses.IdentityProvider,
    examples=("girginosvm auth provider set corp --map-group vm-admins=admin --map-group vm-operators=operator",),
)
class SetIdentityProvider(ProviderFields, frozen=True, kw_only=True):
    """Settings that you leave out do not change, and an empty value restores the default. `--map-group` replaces all
    entries. A change that can affect roles ends the sessions of the provider's users.
    """

    provider: ProviderRef


@action(
    "POST /v1/identity-providers/{provider}/test",
    cli="auth provider test",
    permission="provider.test",
    summary="Check the connection to an identity provider, and its settings",
    response=responses.CheckedProvider,
    examples=("girginosvm auth provider test corp --user ada",),
)
class CheckIdentityProvider(AgentRequest, frozen=True, kw_only=True):
    """Only the connected node contacts the provider. Run the test on each node at which users sign in."""

    provider: ProviderRef
    user: Annotated[str, field("ldap: also show the groups and the role of this user.", max_length=254)] = ""


@action(
    "GET /v1/auth/providers",
    permission="self.login",
    summary="List the identity providers for the sign-in page",
    response=responses.SignInOptions,
    public=True,
)
class ListSignInOptions(AgentRequest, frozen=True, kw_only=True):
    """Shows only their names, kinds and labels."""


@action(
    "POST /v1/auth/oidc/start",
    permission="self.login",
    summary="Begin a sign-in by OpenID Connect",
    response=responses.ProviderRedirect,
    public=True,
)
class StartProviderSignIn(AgentRequest, frozen=True, kw_only=True):
    """Nothing is stored, so another center with the same public URL can finish it."""

    provider: _Provider
    origin: _Origin


@action(
    "POST /v1/auth/oidc/finish",
    permission="self.login",
    summary="Finish a sign-in by OpenID Connect",
    response=Session,
    public=True,
)
class FinishProviderSignIn(AgentRequest, frozen=True, kw_only=True):
    """`code`, `state` and `iss` are the parameters with which the provider has sent the browser back."""

    provider: _Provider
    origin: _Origin
    verifier: Annotated[
        str,
        field("From the answer that began the sign-in.", pattern=r"^[A-Za-z0-9_-]{43}$", pattern_help="43 characters"),
    ]
    code: Annotated[str, field("The authorization code.", min_length=1, max_length=8192)]
    state: Annotated[str, field("The state.", max_length=256)]
    iss: Annotated[str, field("The issuer, if the provider names it.", max_length=1024)] = ""
