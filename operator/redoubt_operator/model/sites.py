"""What the operator observes of a group of sites, other than the members' status.

The link's password appears only as a digest. The password itself goes into the keyring. Each problem
completes a sentence that begins with the Secret's name.
"""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class SiteSecrets:
    """The Secrets that `spec.sites` names."""

    password_digest: str = field(default="", repr=False)
    password_problem: str = ""
    ca_bundle: str = field(default="", repr=False)  # PEM. Empty without `caSecretName`.
    ca_problem: str = ""
