"""Remember the values that `spec.config` overrides, so that removing a directive restores its value.

Defaults depend on the server's version, and CONFIG SET cannot reset a directive. The operator therefore
records a member's value in `status.originalDirectives` when it first sets the directive.
"""

from redoubt_operator.model.names import config_map_name
from redoubt_operator.model.observation import Unknown
from redoubt_operator.plan.config.container_limit import sized_for, with_sizes
from redoubt_operator.plan.config.directive_values import is_applied
from redoubt_operator.plan.core.view import ClusterView, Server
from redoubt_operator.plan.manifests.objects import CONFIG_FILE
from redoubt_operator.resource.directives import live_directives
from redoubt_operator.resource.reserved_directives import WITHHELD
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.tls import SET_BY_TLS


def values_to_restore(spec: ClusterSpec, view: ClusterView) -> dict[str, str]:
    """Return the original values of the directives that the spec no longer sets."""
    wanted = live_directives(spec)
    return {name: value for name, value in _recorded(view).items() if name not in wanted}


def original_values(spec: ClusterSpec, view: ClusterView) -> dict[str, str]:
    """Return `status.originalDirectives`. An entry ends when every member has the original value again."""
    values = {name: value for name, value in _recorded(view).items() if name in spec.config}
    values |= {
        name: value
        for name, value in values_to_restore(spec, view).items()
        if not _is_restored(spec, view, name, value)
    }
    for name in sorted(spec.config.keys() - {*values, *WITHHELD, *SET_BY_TLS}):
        if name in live_directives(spec) and not _may_be_in_file(view, name):
            configs = (one.config for one in view.servers if not isinstance(one.config, Unknown))
            values |= next(({name: one[name]} for one in configs if name in one), {})
    return values


def _recorded(view: ClusterView) -> dict[str, str]:
    return dict(view.seen.status.get("originalDirectives") or {})


def _is_restored(spec: ClusterSpec, view: ClusterView, name: str, value: str) -> bool:
    return not _may_be_in_file(view, name) and all(
        not isinstance(one.config, Unknown)
        and is_applied(name, _restored_value(spec, one, name, value), one.config.get(name, value))
        for one in view.servers
    )


def _restored_value(spec: ClusterSpec, server: Server, name: str, value: str) -> str:
    return with_sizes({name: value}, sized_for(spec, server))[name]


def _may_be_in_file(view: ClusterView, name: str) -> bool:
    """Return whether a server may have read the directive from redis.conf at its start."""
    maps, own = view.seen.config_maps, config_map_name(view.seen.meta.name)
    return isinstance(maps, Unknown) or any(
        f"\n{name} " in (one.get("data") or {}).get(CONFIG_FILE, "")
        for one in maps
        if one["metadata"]["name"] == own
    )
