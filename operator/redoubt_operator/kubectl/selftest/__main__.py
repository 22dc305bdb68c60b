"""The entry point of `helm test`, which runs the self-test in a Pod with the Pod's ServiceAccount."""

import argparse
import asyncio
import json
import sys

from redoubt_operator.kube.client import connect
from redoubt_operator.kubectl.operations import Refused
from redoubt_operator.kubectl.selftest.command import selftest
from redoubt_operator.kubectl.selftest.limits import STEP_TIMEOUT_S
from redoubt_operator.kubectl.selftest.temporary_spec import temporary_spec


def main() -> None:
    """Run the self-test with the process's arguments."""
    parser = argparse.ArgumentParser(description="Run `kubectl redoubt selftest` in a Pod.")
    parser.add_argument("--namespace", required=True, help="namespace of the temporary cluster")
    parser.add_argument("--spec", type=json.loads, default={}, help="spec to take the settings from, as JSON")
    parser.add_argument("--timeout", type=float, default=STEP_TIMEOUT_S, help="seconds for each wait")
    try:
        asyncio.run(_run(parser.parse_args()))
    except Refused as error:
        sys.exit(str(error))


async def _run(options: argparse.Namespace) -> None:
    spec = temporary_spec(options.spec or None, None)
    kube = await connect(None)
    try:
        await selftest(kube, options.namespace, spec, options.timeout, is_json=False)
    finally:
        await kube.close()


if __name__ == "__main__":
    main()
