"""`spec.userPolicy`: the namespaces that may create RedoubtUsers, and the most that such a user gets.

The operator has no command table, so two mechanisms enforce the limit. `violation` refuses every grant that
the policy does not cover literally. `limited_rules` appends the policy's denials, which the server applies
last. Only plain key, channel and command rules are accepted. A selector, for example, would escape the
denials.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final

from redoubt_operator.resource.acl_rules import CERTIFICATE_RULE
from redoubt_operator.resource.field_metadata import about
from redoubt_operator.resource.user_limits import Limits

NAMESPACE_VARIABLE: Final = "$(NAMESPACE)"
ADMIN: Final = "@admin"  # Always denied. ACL SETUSER, CONFIG and PSYNC each defeat any other limit.
DANGEROUS: Final = "@dangerous"
# These commands affect all users, but Redis keeps them out of @dangerous. Every released server must know
# each name, because a server rejects a user with an unknown command.
DENIED_WITH_DANGEROUS: Final = ("-script|flush", "-memory|purge")
NO_CHANNELS: Final = "resetchannels"  # Overrides `acl-pubsub-default allchannels`.

# These expressions are valid in Python and in the CRDs.
DNS_LABEL: Final = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_GLOB: Final = r"[!#-\[\]-~]+"  # Printable ASCII, except for the space, double quote and backslash.
_COMMAND: Final = r"(@[a-z]+|[a-z][-a-z0-9_.]*(\|[-a-z0-9_]+)?)"
RULE_PATTERN: Final = f"^((~|%R~|%W~|%RW~|&){_GLOB}|[-+]{_COMMAND}|{NO_CHANNELS})$"
RULE_FORMS: Final = (
    "a single rule such as ~app:*, %R~app:*, &events, +get or -@write, with lowercase commands"
)
# Both variables are whole path segments, and names have no slash, so no two RedoubtUsers share a URI.
_SEGMENTS: Final = "([-.:@_a-zA-Z0-9]+/)*"
URI_TEMPLATE: Final = rf"^[a-z]+://{_SEGMENTS}\$\(NAMESPACE\)/{_SEGMENTS}\$\(NAME\)$"
ITEM_PATTERNS: Final = {
    "namespaces": rf"^(\*|{DNS_LABEL})$",
    "keys": f"^{_GLOB}$",
    "channels": f"^{_GLOB}$",
    "commands": f"^{_COMMAND}$",
    "deniedCommands": f"^{_COMMAND}$",
}


@dataclass(frozen=True, slots=True)
class UserPolicy:
    """The limits for all RedoubtUsers of a cluster."""

    namespaces: tuple[str, ...] | None = field(
        default=None,
        metadata=about(
            "Namespaces whose RedoubtUsers the cluster accepts. `*` allows every namespace, and an empty "
            "list allows none. If unset, only the cluster's own namespace is allowed.",
            max_items=100,
            item_max_length=63,
        ),
    )
    keys: tuple[str, ...] = field(
        default=("*",),
        metadata=about(
            "Key patterns that a user may request. `app:*` also allows narrower patterns such as "
            f"`app:cart:*`. `{NAMESPACE_VARIABLE}` stands for the user's namespace. Defaults to `[*]`.",
            max_items=100,
            item_max_length=128,
        ),
    )
    channels: tuple[str, ...] | None = field(
        default=None,
        metadata=about(
            "Pub/Sub channel patterns that a user may request. If unset, the patterns in `keys` apply.",
            max_items=100,
            item_max_length=128,
        ),
    )
    commands: tuple[str, ...] = field(
        default=("@all", "info"),
        metadata=about(
            "Commands and categories that a user may request, in lowercase. `@all` allows any request. A "
            "command that both this list and the user name is exempt from denied categories. "
            "Defaults to `[@all, info]`.",
            max_items=100,
            item_max_length=40,
        ),
    )
    denied_commands: tuple[str, ...] = field(
        default=("@dangerous", "function"),
        metadata=about(
            "Commands and categories that are removed from every user, in lowercase. `@admin` is always "
            "removed. Defaults to `[@dangerous, function]`.",
            max_items=32,
            item_max_length=40,
        ),
    )
    certificate_uri: str | None = field(
        default=None,
        metadata=about(
            "URI of the client certificate that logs in as a RedoubtUser, such as "
            "`spiffe://cluster.local/ns/$(NAMESPACE)/sa/$(NAME)`. The variables stand for the namespace and "
            "the name of the RedoubtUser. Needs `tls.clientAuthentication`. If unset, users need a password.",
            max_length=256,
        ),
    )
    default_limits: Limits = field(
        default=Limits(), metadata=about("Limits on each server that apply unless a user sets its own.")
    )
    max_limits: Limits = field(
        default=Limits(), metadata=about("Maximum limits. A higher or missing limit is lowered to these.")
    )

    def allows_namespace(self, namespace: str, cluster_namespace: str) -> bool:
        """Return whether the cluster accepts RedoubtUsers from a namespace."""
        allowed = (cluster_namespace,) if self.namespaces is None else self.namespaces
        return namespace in allowed or "*" in allowed


def check_user_policy(policy: UserPolicy, faults: list[str]) -> None:
    """Add a fault for a certificate URI that could be the same for two RedoubtUsers."""
    if policy.certificate_uri is not None and not re.fullmatch(URI_TEMPLATE, policy.certificate_uri):
        faults.append(
            "spec.userPolicy.certificateUri: expected a URI with the path segment $(NAMESPACE) and the last "
            f"segment $(NAME), found {policy.certificate_uri!r}"
        )


def certificate_rule(policy: UserPolicy, namespace: str, name: str) -> str:
    """Return the `cert=` rule of a RedoubtUser, or "". A RedoubtUser cannot choose its URI."""
    if policy.certificate_uri is None:
        return ""
    return CERTIFICATE_RULE + policy.certificate_uri.replace(NAMESPACE_VARIABLE, namespace).replace(
        "$(NAME)", name
    )


def violation(policy: UserPolicy, namespace: str, rules: Sequence[str]) -> str:
    """Return why the policy forbids these rules, or "". Omits a malformed rule, such as a password."""
    for at, rule in enumerate(rules):
        if not re.fullmatch(RULE_PATTERN, rule):
            return f"spec.acl[{at}] must be {RULE_FORMS}."
        if limit := _exceeded_limit(policy, namespace, rule):
            return f"Rule {rule} exceeds the cluster's spec.userPolicy, which {limit}."
    return ""


def limited_rules(policy: UserPolicy, rules: Sequence[str]) -> tuple[str, ...]:
    """Return the rules for the servers. `rules` must have no `violation`."""
    commands = [rule for rule in rules if rule[0] in "+-"]
    patterns = [rule for rule in rules if rule[0] not in "+-"]
    ordered = [
        *commands,
        *(f"-{one}" for one in policy.denied_commands if one.startswith("@")),
        *(DENIED_WITH_DANGEROUS if DANGEROUS in policy.denied_commands else ()),
        *_exempt_grants(policy, commands),
        *(f"-{one}" for one in policy.denied_commands if not one.startswith("@")),
        f"-{ADMIN}",
    ]
    # Only the last occurrence of a rule matters. Without repetitions, limiting twice changes nothing.
    distinct = [rule for at, rule in enumerate(ordered) if rule not in ordered[at + 1 :]]
    start = [] if patterns[:1] == [NO_CHANNELS] else [NO_CHANNELS]
    return (*start, *patterns, *distinct)


def _exceeded_limit(policy: UserPolicy, namespace: str, rule: str) -> str:
    if rule[0] in "~%":
        return _pattern_limit("keys", policy.keys, namespace, rule.partition("~")[2])
    if rule[0] == "&":
        channels = policy.keys if policy.channels is None else policy.channels
        return _pattern_limit("channels", channels, namespace, rule[1:])
    if rule[0] == "+":
        spellings = {rule[1:], _base_command(rule)}
        if not spellings.isdisjoint((ADMIN, *policy.denied_commands)):
            return f"denies {rule[1:]}"
        if "@all" not in policy.commands and spellings.isdisjoint(policy.commands):
            return _allows_only("commands", policy.commands)
    return ""


def _pattern_limit(noun: str, templates: Iterable[str], namespace: str, pattern: str) -> str:
    allowed = [one.replace(NAMESPACE_VARIABLE, namespace) for one in templates]
    return "" if any(_covers(one, pattern) for one in allowed) else _allows_only(noun, allowed)


def _covers(allowed: str, pattern: str) -> bool:
    """Return whether `allowed` certainly matches every name that `pattern` matches."""
    prefix = re.fullmatch(r"([^*?\[\\]*)\*", allowed)
    return pattern == allowed or (prefix is not None and pattern.startswith(prefix[1]))


def _allows_only(noun: str, allowed: Sequence[str]) -> str:
    return f"allows only the {noun} {', '.join(allowed)}" if allowed else f"allows no {noun}"


def _exempt_grants(policy: UserPolicy, commands: Sequence[str]) -> Iterable[str]:
    """Yield the grants of commands that the policy names, unless a later rule withdraws them by name."""
    for at, rule in enumerate(commands):
        if rule[0] == "+" and rule[1] != "@" and rule[1:] in policy.commands:
            withdrawn = {_base_command(later) for later in commands[at:] if later[0] == "-"}
            if withdrawn.isdisjoint(("@all", _base_command(rule))):
                yield rule


def _base_command(rule: str) -> str:
    return rule[1:].partition("|")[0]
