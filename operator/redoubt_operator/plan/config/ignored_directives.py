"""Explain a directive in `spec.config` that can never take effect.

live_config.py reports the blocker. The CRD cannot reject such a directive, because stored resources must stay
valid.
"""

from redoubt_operator.model import user_limits
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.plan.core.draft import Blocker
from redoubt_operator.resource.durability import DURABILITY_DIRECTIVES
from redoubt_operator.resource.reserved_directives import WITHHELD


def ignored_directive(name: str, value: str) -> Blocker:
    """Return the blocker for a directive that the operator withholds or that the servers do not know."""
    if name == "rename-command":
        command = next(iter(value.split()), "").strip("\"'").lower() or "flushall"
        evidence = "Directive rename-command has no effect, so the command is still enabled. Use an ACL rule."
        hint = (
            f'Remove spec.config.rename-command. Add a user with acl: ["~*", "&*", "+@all", "-{command}"] to '
            "spec.users, connect as that user, and set spec.auth.defaultUser to Disabled."
        )
    elif name in WITHHELD:
        evidence = f"Directive {name} has no effect, because the operator manages this setting."
        hint = f"Remove spec.config.{name}."
        if name in DURABILITY_DIRECTIVES:
            hint += " Use spec.durability instead."
        elif name == user_limits.DIRECTIVE:
            hint += " Set the limits of a RedoubtUser or in spec.users instead."
    else:
        evidence = f"Directive {name} has no effect, because the servers do not support it."
        hint = f"Correct the name of spec.config.{name}, or remove the directive."
    return Blocker(BlockerReason.DIRECTIVE_IGNORED, evidence, hint)
