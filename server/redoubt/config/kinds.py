"""Parsers and formatters for the values of directives.

A `Kind` converts the arguments of a directive to a typed value, and converts the value to the string that
CONFIG GET returns. Invalid input raises ValueError with Redis's error text. The syntax follows redis.conf and
the documentation of CONFIG SET.
"""

from __future__ import annotations

from ipaddress import ip_network
from typing import Any, Final

_UNITS: Final = {
    "": 1,
    "b": 1,
    "k": 1000,
    "kb": 1 << 10,
    "m": 1000**2,
    "mb": 1 << 20,
    "g": 1000**3,
    "gb": 1 << 30,
}
INT_MAX: Final = (1 << 31) - 1
INTEGER_MAX: Final = (1 << 63) - 1
UNSIGNED_MAX: Final = (1 << 64) - 1


class Kind:
    """The syntax of a directive's value. The base class accepts one arbitrary word."""

    # Describes the accepted values in the documentation.
    form = "text"

    def parse(self, words: list[str]) -> Any:
        """Return the parsed value, or raise ValueError with Redis's error text."""
        if len(words) != 1:
            raise ValueError("wrong number of arguments")
        return self.parse_word(words[0])

    def parse_word(self, word: str) -> Any:
        """Parse a value that consists of one word."""
        return word

    def render(self, value: Any) -> str:
        """Format the value for CONFIG GET."""
        return str(value)

    def split(self, text: str) -> list[str]:
        """Split the single value argument of CONFIG SET into the words of a configuration line."""
        return [text]


class Text(Kind):
    """Any string."""


class Version(Text):
    """A version number such as 7.2.4. The empty string means the built-in version."""

    form = "major.minor.patch"

    def parse_word(self, word: str) -> str:
        parts = word.split(".")
        # Scripts see each part as one byte of redis.REDIS_VERSION_NUM.
        is_valid = len(parts) == 3 and all(part in [str(byte) for byte in range(256)] for part in parts)
        if word and not is_valid:
            raise ValueError("argument must be a version such as 7.2.4")
        return word


class Secret(Kind):
    """A string that must not appear in logs or documentation."""

    form = "text (secret)"


class Name(Kind):
    """An advertised name. The characters are restricted so that the name cannot corrupt other nodes'
    files.
    """

    form = "name"

    def __init__(self, subject: str, punctuation: str, length_max: int, error: str) -> None:
        self.subject = subject
        self.punctuation = punctuation
        self.length_max = length_max
        self.error = error

    def parse_word(self, word: str) -> str:
        if len(word) > self.length_max:
            raise ValueError(f"{self.subject} must be less than {self.length_max + 1} characters")
        if not all((letter.isascii() and letter.isalnum()) or letter in self.punctuation for letter in word):
            raise ValueError(self.error)
        return word


class FileName(Kind):
    """The name of a file in the data directory."""

    form = "file name"

    def parse_word(self, word: str) -> str:
        if "/" in word or not word:
            raise ValueError("dbfilename can't be a path, just a filename")
        return word


class Integer(Kind):
    """A decimal integer within bounds."""

    def __init__(self, minimum: int = 0, maximum: int = INTEGER_MAX) -> None:
        self.minimum = minimum
        self.maximum = maximum
        self.form = "integer" if maximum in (INT_MAX, INTEGER_MAX) else f"{minimum}-{maximum}"

    def parse_word(self, word: str) -> int:
        digits = word[1:] if word.startswith("-") else word
        if not (digits.isascii() and digits.isdigit()) or abs(int(digits)) > INTEGER_MAX:
            raise ValueError("argument couldn't be parsed into an integer")
        return self._bounded(int(word))

    def _bounded(self, value: int) -> int:
        if not self.minimum <= value <= self.maximum:
            raise ValueError(f"argument must be between {self.minimum} and {self.maximum} inclusive")
        return value


class Memory(Integer):
    """Bytes, with an optional unit: 1k is 1000, 1kb is 1024."""

    def __init__(self, minimum: int = 0, maximum: int = INTEGER_MAX) -> None:
        super().__init__(minimum, maximum)
        self.form = "size"

    def parse_word(self, word: str) -> int:
        value = parse_memory_size(word)
        if value is None and word == str(self.minimum):
            value = self.minimum  # A negative minimum is a special value, such as -1 for unlimited.
        if value is None:
            raise ValueError("argument must be a memory value")
        return self._bounded(value)


class Clamped(Kind):
    """A number that is clamped to its bounds instead of being rejected."""

    def __init__(self, kind: Integer, minimum: int, maximum: int) -> None:
        self.kind = kind
        self.minimum = minimum
        self.maximum = maximum
        self.form = f"{minimum}-{maximum}" if maximum < INTEGER_MAX else f"{kind.form}, at least {minimum}"

    def parse_word(self, word: str) -> int:
        return min(max(self.kind.parse_word(word), self.minimum), self.maximum)


class MemoryOrPercent(Kind):
    """A memory size or a percentage. A percentage is stored as a negative number."""

    form = "size or percentage"

    def parse_word(self, word: str) -> int:
        if word.endswith("%"):
            digits = word[:-1]
            if not (digits.isascii() and digits.isdigit()):
                raise ValueError("argument must be a memory or percent value")
            if int(digits) > 100:
                raise ValueError("percentage argument must be less or equal to 100")
            return -int(digits)
        value = parse_memory_size(word)
        if value is None:
            raise ValueError("argument must be a memory or percent value")
        return value

    def render(self, value: Any) -> str:
        return f"{-value}%" if value < 0 else str(value)


class Octal(Integer):
    """A file mode."""

    form = "octal"

    def parse_word(self, word: str) -> int:
        if not word or any(digit not in "01234567" for digit in word):
            raise ValueError("argument couldn't be parsed into an integer")
        return self._bounded(int(word, 8))

    def render(self, value: Any) -> str:
        return f"{value:o}"


class YesNo(Kind):
    """A boolean, written as `yes` or `no`."""

    form = "yes, no"

    def parse_word(self, word: str) -> bool:
        if word.lower() not in ("yes", "no"):
            raise ValueError("argument must be 'yes' or 'no'")
        return word.lower() == "yes"

    def render(self, value: Any) -> str:
        return "yes" if value else "no"


class Choice(Kind):
    """One word from a fixed list. `aliases` maps synonyms to their canonical word."""

    def __init__(self, *words: str, aliases: dict[str, str] | None = None) -> None:
        self.words = words
        self.aliases = aliases or {}
        self.form = ", ".join(words)
        self.error = f"argument(s) must be one of the following: {self.form}"
        if words == ("no", "yes"):
            self.error = "argument must be 'yes' or 'no'"

    def parse_word(self, word: str) -> str:
        for one in self.words:
            if one.lower() == word.lower():
                return self.aliases.get(one, one)
        raise ValueError(self.error)


class Flags(Kind):
    """Any subset of a fixed list of words. The first word of the list means the empty set."""

    def __init__(self, *words: str) -> None:
        self.words = words
        self.form = ", ".join(words)

    def parse(self, words: list[str]) -> list[str]:
        """Return the selected words in canonical order."""
        given = [word.lower() for word in words]
        if not words or any(word not in self.words for word in given):
            raise ValueError("argument(s) must be one of the following: " + ", ".join(self.words))
        if "save" in given and "nosave" in given:
            raise ValueError("shutdown options SAVE and NOSAVE can't be used simultaneously")
        return [word for word in self.words[1:] if word in given]

    def render(self, value: Any) -> str:
        return " ".join(value) or self.words[0]

    def split(self, text: str) -> list[str]:
        return text.split()


class Integers(Kind):
    """A fixed number of integers within bounds."""

    def __init__(self, count: int, minimum: int, maximum: int, error: str) -> None:
        self.error = error
        self.count = count
        self.item_kind = Integer(minimum, maximum)
        self.form = f"{count} integers"

    def parse(self, words: list[str]) -> list[int]:
        if len(words) != self.count:
            raise ValueError("wrong number of arguments")
        try:
            return [self.item_kind.parse_word(word) for word in words]
        except ValueError:
            raise ValueError(self.error) from None

    def render(self, value: Any) -> str:
        return " ".join([str(number) for number in value])

    def split(self, text: str) -> list[str]:
        return text.split()


class Percentiles(Kind):
    """An ordered list of percentiles. The empty string means an empty list."""

    form = "percentiles"

    def parse(self, words: list[str]) -> list[float]:
        try:
            percentiles = [float(word) for word in words if words != [""]]
        except ValueError:
            raise ValueError("Invalid latency-tracking-info-percentiles parameters") from None
        if not all(0 <= percentile <= 100 for percentile in percentiles):
            raise ValueError("latency-tracking-info-percentiles parameters should sit between [0.0,100.0]")
        return percentiles

    def render(self, value: Any) -> str:
        return " ".join([format_percentile(percentile) for percentile in value])

    def split(self, text: str) -> list[str]:
        return text.split() or [""]


class Restricted(Kind):
    """A value for which Redoubt supports only one setting, `shown`."""

    def __init__(self, kind: Kind, shown: str, error: str) -> None:
        self.kind = kind
        self.shown = shown
        self.error = error  # Names the unsupported feature and the alternative.
        self.form = shown or "empty"

    def parse(self, words: list[str]) -> Any:
        value = self.kind.parse(words)
        if self.kind.render(value) != self.shown:
            raise ValueError(self.error)
        return value

    def render(self, value: Any) -> str:
        return self.kind.render(value)

    def split(self, text: str) -> list[str]:
        return self.kind.split(text)


class Words(Kind):
    """A list of words, such as addresses. The empty string means an empty list."""

    form = "list"

    def __init__(self, count_max: int = 16) -> None:
        self.count_max = count_max

    def parse(self, words: list[str]) -> list[str]:
        if len(words) > self.count_max:
            raise ValueError("Too many bind addresses specified.")
        return [] if words == [""] else words

    def render(self, value: Any) -> str:
        return " ".join(value)

    def split(self, text: str) -> list[str]:
        return text.split() or [""]


class Subnets(Kind):
    """IP addresses and CIDR ranges, separated by spaces or commas."""

    form = "list"

    def parse(self, words: list[str]) -> tuple[str, ...]:
        subnets = tuple(" ".join(words).replace(",", " ").split())
        for text in subnets:
            try:
                ip_network(text, strict=False)
            except ValueError:
                raise ValueError(f"Invalid IP address or CIDR subnet: {text}") from None
        return subnets

    def render(self, value: Any) -> str:
        return " ".join(value)

    def split(self, text: str) -> list[str]:
        return text.split() or [""]


class EventFlags(Kind):
    """Keyspace event classes, one letter each. The value is normalized to Redis's order and its alias `A`."""

    form = "flags"
    _ALL = "g$lshzxetd"
    _OTHERS = "anocKEmSTIV"

    def parse_word(self, word: str) -> str:
        if any(letter not in self._ALL + self._OTHERS + "A" for letter in word):
            raise ValueError("Invalid event class character. Use 'Ag$lshzxeKEtmdnocaSTIV'.")
        letters = word.replace("A", self._ALL)
        shown = "".join([letter for letter in self._ALL if letter in letters])
        return shown.replace(self._ALL, "A") + "".join([one for one in self._OTHERS if one in letters])


class Address(Kind):
    """A host and a port. `no one` parses to port 0."""

    form = "host port"

    def parse(self, words: list[str]) -> tuple[str, int]:
        if len(words) != 2:
            raise ValueError("wrong number of arguments")
        if [word.lower() for word in words] == ["no", "one"]:
            return ("", 0)
        if not words[1].isdigit() or not 0 < int(words[1]) < 65536:
            raise ValueError("Invalid master port")
        return (words[0], int(words[1]))

    def render(self, value: Any) -> str:
        host, port = value
        return f"{host} {port}" if port else ""

    def split(self, text: str) -> list[str]:
        return text.split()


class NodeAddresses(Kind):
    """A list of `ID=HOST:PORT` entries, with IPv6 hosts in brackets. The empty string means no entries."""

    form = "node-id=host:port ..."

    def parse(self, words: list[str]) -> dict[str, tuple[str, int]]:
        addresses: dict[str, tuple[str, int]] = {}
        for word in words if words != [""] else []:
            node_id, _, text = word.partition("=")
            address = _host_and_port(text)
            if not _is_node_id(node_id) or address is None:
                raise ValueError(f"expected NODE-ID=HOST:PORT, found {word!r}")
            addresses[node_id] = address
        return addresses

    def render(self, value: Any) -> str:
        return " ".join([_named_address(node_id, host, port) for node_id, (host, port) in value.items()])

    def split(self, text: str) -> list[str]:
        return text.split() or [""]


class NodeHosts(Kind):
    """A list of `ID=HOST` or `ID=HOST,TLS-HOST` entries. The empty string means no entries."""

    form = "node-id=host[,tls-host] ..."

    def parse(self, words: list[str]) -> dict[str, tuple[str, str]]:
        hosts: dict[str, tuple[str, str]] = {}
        for word in words if words != [""] else []:
            node_id, _, text = word.partition("=")
            host, comma, tls_host = text.partition(",")
            has_port = host.count(":") == 1 or tls_host.count(":") == 1
            if (
                has_port
                or not (_is_node_id(node_id) and _is_host(host))
                or (comma and not _is_host(tls_host))
            ):
                raise ValueError(f"expected NODE-ID=HOST[,TLS-HOST] without a port, found {word!r}")
            hosts[node_id] = (host, tls_host)
        return hosts

    def render(self, value: Any) -> str:
        return " ".join([f"{node_id}={','.join(hosts).rstrip(',')}" for node_id, hosts in value.items()])

    def split(self, text: str) -> list[str]:
        return text.split() or [""]


SITE_NAME: Final = Name(
    "Site names", "-", 63, "Site names may only contain alphanumeric characters or hyphens"
)


class SiteAddresses(Kind):
    """A list of `NAME=HOST:PORT` entries, in which a name can repeat."""

    form = "name=host:port ..."

    def parse(self, words: list[str]) -> list[tuple[str, str, int]]:
        entries: list[tuple[str, str, int]] = []
        for word in words if words != [""] else []:
            name, _, text = word.partition("=")
            address = _host_and_port(text)
            if not name or address is None:
                raise ValueError(f"expected NAME=HOST:PORT, found {word!r}")
            entries.append((SITE_NAME.parse_word(name), address[0], address[1]))
        return entries

    def render(self, value: Any) -> str:
        return " ".join([_named_address(name, host, port) for name, host, port in value])

    def split(self, text: str) -> list[str]:
        return text.split() or [""]


def _host_and_port(text: str) -> tuple[str, int] | None:
    host, _, port = text.rpartition(":")
    host = host.strip("[]")
    is_port = port.isascii() and port.isdigit() and 0 < int(port) < 65536
    return (host, int(port)) if _is_host(host) and is_port else None


def _is_host(text: str) -> bool:
    return bool(text) and all((one.isascii() and one.isalnum()) or one in "-.:" for one in text)


def _is_node_id(text: str) -> bool:
    return len(text) == 40 and all(one in "0123456789abcdef" for one in text)


def _named_address(name: str, host: str, port: int) -> str:
    return f"{name}=[{host}]:{port}" if ":" in host else f"{name}={host}:{port}"


class SavePoints(Kind):
    """Pairs of seconds and changes that trigger a snapshot. The empty string disables automatic snapshots."""

    form = "seconds changes ..."

    def parse(self, words: list[str]) -> list[tuple[int, int]]:
        if words == [""]:
            return []
        if len(words) % 2 or not words:
            raise ValueError("Invalid save parameters")
        numbers = [int(word) if word.isascii() and word.isdigit() else -1 for word in words]
        points = list(zip(numbers[::2], numbers[1::2], strict=True))
        if any(seconds < 1 or changes < 0 for seconds, changes in points):
            raise ValueError("Invalid save parameters")
        return points

    def render(self, value: Any) -> str:
        return " ".join(f"{seconds} {changes}" for seconds, changes in value)

    def split(self, text: str) -> list[str]:
        return text.split() or [""]


class OutputLimit:
    """The hard and soft output buffer limits of a client class."""

    def __init__(self, hard_bytes: int, soft_bytes: int, soft_seconds: int) -> None:
        self.hard_bytes = hard_bytes
        self.soft_bytes = soft_bytes
        self.soft_seconds = soft_seconds


class OutputLimits(Kind):
    """Repeated groups of `class hard soft seconds`. Classes that are not named keep their limits."""

    form = "class hard soft seconds ..."

    def parse(self, words: list[str]) -> dict[str, OutputLimit]:
        if len(words) % 4 or not words:
            raise ValueError("Wrong number of arguments in buffer limit configuration.")
        limits = {}
        for at in range(0, len(words), 4):
            name = {"slave": "replica"}.get(words[at].lower(), words[at].lower())
            if name not in ("normal", "replica", "pubsub"):
                raise ValueError("Invalid client class specified in buffer limit configuration.")
            hard, soft = parse_memory_size(words[at + 1]), parse_memory_size(words[at + 2])
            if hard is None or soft is None or not words[at + 3].isdigit():
                raise ValueError("Error in hard, soft or soft_seconds setting in buffer limit configuration.")
            limits[name] = OutputLimit(hard, soft, int(words[at + 3]))
        return limits

    def render(self, value: Any) -> str:
        shown = {"replica": "slave"}  # Redis reports the old name.
        return " ".join(
            f"{shown.get(name, name)} {limit.hard_bytes} {limit.soft_bytes} {limit.soft_seconds}"
            for name, limit in value.items()
        )

    def split(self, text: str) -> list[str]:
        return text.split()


def format_percentile(percentile: float) -> str:
    """Format a percentile as Redis does, with up to six decimals and no trailing zeros."""
    return f"{percentile:f}".rstrip("0").rstrip(".")


def parse_memory_size(word: str) -> int | None:
    """Parse a size with an optional unit into bytes. Return None if the size is invalid."""
    if not word:
        return 0  # As in Redis.
    digits = word.rstrip("bBkKmMgG")
    unit = word[len(digits) :].lower()
    if not (digits.isascii() and digits.isdigit()) or unit not in _UNITS:
        return None
    return int(digits) * _UNITS[unit]
