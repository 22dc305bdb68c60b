"""Parse Kubernetes quantities (`500m`, `1Gi`, `1e3`) exactly, and compare them by value.

The API server canonicalizes quantities (`0.1` becomes `100m`), so comparing the strings is not enough.
Source: k8s.io/apimachinery, pkg/api/resource.
"""

import re
from decimal import Decimal
from typing import Final

SYNTAX: Final = "must be a number. Write 1Gi or 1G instead of 1GB"
LENGTH_MAX: Final = 64  # The time to match and convert a number grows with the square of its length.

_FORM: Final = re.compile(
    r"^([+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+))(Ki|Mi|Gi|Ti|Pi|Ei|n|u|m|k|M|G|T|P|E|[eE][+-]?[0-9]{1,3})?$"
)

_FACTORS: Final = {
    "n": Decimal("1e-9"),
    "u": Decimal("1e-6"),
    "m": Decimal("1e-3"),
    "k": Decimal(10**3),
    "M": Decimal(10**6),
    "G": Decimal(10**9),
    "T": Decimal(10**12),
    "P": Decimal(10**15),
    "E": Decimal(10**18),
    "Ki": Decimal(2**10),
    "Mi": Decimal(2**20),
    "Gi": Decimal(2**30),
    "Ti": Decimal(2**40),
    "Pi": Decimal(2**50),
    "Ei": Decimal(2**60),
}


def parse(text: str) -> Decimal | None:
    """Return the value of a quantity, or None if the text is not a quantity."""
    match = _FORM.match(text) if len(text) <= LENGTH_MAX else None
    if match is None:
        return None
    number, suffix = match.groups()
    if not suffix:
        return Decimal(number)
    factor = _FACTORS.get(suffix)
    return Decimal(number) * (factor if factor is not None else Decimal("1" + suffix))


def same(one: str, other: str) -> bool:
    """Return whether two quantities have the same value."""
    return one == other or ((number := parse(one)) is not None and number == parse(other))


def bytes_of(text: str) -> int | None:
    """Return a quantity in whole bytes, or None if the text is not a quantity."""
    number = parse(text)
    return None if number is None else int(number)


def format_bytes(size_bytes: int) -> str:
    """Format bytes as a quantity, in the largest unit that divides the number."""
    for name, unit in (("Gi", 2**30), ("Mi", 2**20)):
        if size_bytes % unit == 0:
            return f"{size_bytes // unit}{name}"
    return str(size_bytes)
