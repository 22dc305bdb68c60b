"""Run the password campaign: change, rename and delete Secrets while servers are killed.

    python -m campaigns passwords [--rounds 20] [--seed N]

`campaigns/passwords.py` describes a round. The exit code is 1 if an acknowledged key was lost, a login was
refused, or a password did not become valid. The run starts its own devcluster, or uses the real node in
REDOUBT_REALNODE.
"""

from __future__ import annotations

import sys

from bench.support.campaign_runner import campaign_parser, run_rounds
from bench.support.platforms import read_options
from bench.support.report import ROTATION
from campaigns.passwords import PasswordRounds


def main() -> int:
    description = "Rotate passwords under load while servers are killed."
    options = read_options(campaign_parser(description, rounds=20))
    rounds, report, is_settled = run_rounds(PasswordRounds, "passwords", options, ROTATION)
    report.times("Secret changed until the password works, with a server killed", rounds.valid_s or [0.0])
    report.say(f"acknowledged keys lost: {len(rounds.lost)}, logins refused: {len(rounds.refused)}")
    for refusal in rounds.refused[:5]:
        report.say(refusal)
    report.close()
    return 1 if rounds.lost or rounds.refused or not is_settled else 0


if __name__ == "__main__":
    sys.exit(main())
