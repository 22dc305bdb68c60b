"""The user that `kubectl redoubt connect` chooses if `default` is disabled."""

import pytest

from redoubt_operator.kubectl.login import _chosen_user


@pytest.mark.parametrize(
    ("first", "second", "chosen"),
    [
        ("~* +@all -@dangerous", "~* +@all", 1),
        ("~* +@all -@dangerous", "~a:* +@all", 0),
        ("~* -flushall allcommands", "~* +@all", 0),
        ("~* +@all (~a:* -@all +get)", "~* +@all", 0),
    ],
)
def test_a_user_without_denied_commands_is_preferred(first: str, second: str, chosen: int) -> None:
    users = [{"passwordSecretName": "secret", "acl": [rules]} for rules in (first, second)]
    assert _chosen_user({"spec": {"auth": {"defaultUser": "Disabled"}, "users": users}}, []) is users[chosen]
