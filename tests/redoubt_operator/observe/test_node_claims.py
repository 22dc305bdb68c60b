"""A Node has drifted if its NodeClaim says so. The answer is shared for a minute."""

from redoubt_operator.observe.node_claims import REFRESH_S, NodeClaims
from tests.redoubt_operator.fake_api import FakeApi, run, serve

NODE = {"metadata": {"ownerReferences": [{"kind": "NodeClaim", "name": "pool-1"}]}}
PATH = "/apis/karpenter.sh/v1/nodeclaims/pool-1"


def test_an_answer_lasts_until_the_next_successful_request():
    async def scenario():
        api = FakeApi()
        api.put(PATH, {"status": {"conditions": [{"type": "Drifted", "status": "True"}]}})
        async with serve(api) as kube:
            claims = NodeClaims(kube)
            assert not await claims.is_drifted({"metadata": {}}, 0.0)
            assert await claims.is_drifted(NODE, 0.0)
            api.put(PATH, {"status": {"conditions": [{"type": "Ready", "status": "True"}]}})
            assert (await claims.is_drifted(NODE, REFRESH_S - 1), len(api.requests)) == (True, 1)
            api.answers = [(403, {})]
            assert await claims.is_drifted(NODE, REFRESH_S)
            assert not await claims.is_drifted(NODE, 2 * REFRESH_S)

    run(scenario())
