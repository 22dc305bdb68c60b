"""The notices and the license labels of the images cover every locked package and what it bundles."""

import re
from importlib.metadata import Distribution, distributions
from pathlib import Path

import pytest

from testbed.processes import ROOT
from tests.packaging.image_contents import locked_pins
from tools.container.inventory import check_label, covers, notices, python_package


def package_in(directory: Path, license: str, files: dict[str, str]) -> Distribution:
    files = {"tape-1.dist-info/METADATA": f"Name: tape\nVersion: 1\nLicense: {license}\n", **files}
    files["tape-1.dist-info/RECORD"] = "".join(f"{name},,\n" for name in files)
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    return Distribution.at(directory / "tape-1.dist-info")


@pytest.mark.parametrize("image", ["server", "operator"])
def test_the_label_covers_the_locked_packages(image: str) -> None:
    dockerfile = (ROOT / "Dockerfile").read_text().replace("\\\n", "")
    labels = dict(re.findall(r'ARG (\w+)_LICENSES="(.*)"', dockerfile))
    label = labels[image.upper()].replace("${SERVER_LICENSES}", labels["SERVER"])
    pins = [pin.split("==") for pin in locked_pins(ROOT / f"tools/locks/{image}.lock")]
    # This environment can have newer versions than the images.
    locked = [one for name, version in pins for one in distributions(name=name) if one.version == version]
    check_label(label, [python_package(one) for one in locked])


def test_a_bundled_library_is_in_the_notices_and_must_be_in_the_label(tmp_path: Path) -> None:
    files = {"tape.libs/libgeos-1.so": "", "tape-1.dist-info/licenses/COPYING": "Terms of tape"}
    packages = [python_package(package_in(tmp_path, "MIT", files))]
    assert "includes libgeos-1.so (LGPL-2.1-only)" in notices(packages)
    assert "Terms of tape" in notices(packages)
    with pytest.raises(SystemExit, match="does not cover libgeos"):
        check_label("MIT", packages)


@pytest.mark.parametrize(
    "license, files, unknown",
    [
        ("BSD style", {}, "tape"),
        ("MIT", {"tape.libs/libreel.so": ""}, "tape.libs/libreel.so"),
        ("MIT", {"tape-1.dist-info/sboms/a.json": '{"components":[{"name":"reel","version":"1"}]}'}, "reel"),
    ],
)
def test_an_unknown_license_fails(license: str, files: dict[str, str], unknown: str, tmp_path: Path) -> None:
    with pytest.raises(SystemExit, match=f"The license of {unknown} is unknown"):
        python_package(package_in(tmp_path, license, files))


@pytest.mark.parametrize(
    "expression, is_covered",
    [
        ("ISC OR MIT", True),
        ("ISC AND MIT", False),
        ("MIT OR Zlib AND ISC", True),
        ("(MIT OR Zlib) AND ISC", False),
        ("Zlib AND (ISC OR (MIT AND Zlib))", True),
        ("MIT-0", False),
    ],
)
def test_license_expressions(expression: str, is_covered: bool) -> None:
    assert covers({"MIT", "Zlib"}, expression) is is_covered
