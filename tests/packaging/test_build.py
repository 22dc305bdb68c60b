"""The build backend, on a miniature server with two mypyc modules and one Cython module."""

from __future__ import annotations

import os
import runpy
import shutil
import subprocess
import sys
import tomllib
import zipfile
from pathlib import Path

import pytest

from tests.programs.compiler import build_variables

pytestmark = pytest.mark.process

ROOT = Path(__file__).resolve().parents[2]
EXTRAS = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
NO_COMPILER = {"CC": "no-such-compiler"}
NO_HEADERS = {"CFLAGS": "-nostdinc"}
REPORT = "from redoubt import build, packed; print(build.BUILD, packed.FORM)"


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """Return a project with the real build configuration and a miniature server."""
    project = tmp_path / "project"
    server = project / "server" / "redoubt"
    shutil.copytree(ROOT / "server" / "redoubt_build", project / "server" / "redoubt_build")
    server.mkdir()
    (project / "operator").mkdir()
    for name in ("pyproject.toml", "setup.py", "README.md", "LICENSE", "server/redoubt/build.py"):
        shutil.copy(ROOT / name, project / name)
    (server / "__init__.py").touch()
    (server / "node.py").write_text("IS_HOT = True\n")
    (server / "packed.py").write_text("FORM = 'python'\n")
    (server / "packed.pyx").write_text("FORM = 'cython'\n")
    return project


def call(project: Path, hook: str, variables: dict[str, str]) -> subprocess.CompletedProcess[str]:
    """Call a hook of the backend as pip does. The last line of the output is the hook's result."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("REDOUBT_")}
    environment |= {"PYTHONPATH": "server", "REDOUBT_CACHE": str(project / "cache"), "REDOUBT_OPT_LEVEL": "0"}
    command = [sys.executable, "-c", f"from redoubt_build import backend; print(backend.{hook})"]
    environment |= build_variables() | variables
    return subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True)


def result_of(done: subprocess.CompletedProcess[str]) -> str:
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.splitlines()[-1]


def report_of(project: Path, wheel: str) -> str:
    """Unpack a wheel and return which form of each module Python imports from it."""
    place = project / "installed"
    shutil.rmtree(place, ignore_errors=True)
    with zipfile.ZipFile(project / "dist" / wheel) as packed:
        packed.extractall(place)
    return subprocess.check_output([sys.executable, "-ES", "-c", REPORT], cwd=place, text=True).strip()


@pytest.mark.slow
def test_a_wheel_is_compiled_by_default_and_the_next_build_uses_the_cache(project: Path) -> None:
    first = call(project, "build_wheel('dist')", {})
    assert "] Compiling the server: 1 of " in first.stderr
    wheel = result_of(first)
    assert "-linux_" in wheel
    assert report_of(project, wheel) == "compiled cython"
    (project / "operator" / "redoubt_operator").mkdir()
    (project / "operator" / "redoubt_operator" / "__init__.py").touch()
    again = call(project, "build_wheel('dist')", {})
    assert report_of(project, result_of(again)) == "compiled cython"
    assert "reusing the cached build" in again.stdout + again.stderr
    assert (project / "installed" / "redoubt_operator").is_dir()
    script = "from redoubt import build; print(build.optimization())"
    assert (
        subprocess.check_output([sys.executable, "-ES", "-c", script], cwd=project / "installed")
        == b"quick\n"
    )


def test_linking_a_c_file_uses_the_precompiled_header(tmp_path: Path, monkeypatch) -> None:
    for name, value in build_variables().items():
        monkeypatch.setenv(name, value)
    # The wheel does not contain the build backend.
    toolchain = runpy.run_path(str(ROOT / "server" / "redoubt_build" / "toolchain.py"))["Toolchain"]()
    header, source = tmp_path / "shim.h", tmp_path / "shim.c"
    flags = toolchain.precompile(header, ["Python.h"], ["-O0"])
    header.write_text("#error The compiler ignored the precompiled header.\n")
    source.write_text("PyObject *module;\n")
    toolchain.link([source], flags, tmp_path / "shim.so")
    assert (tmp_path / "shim.so").read_bytes().startswith(b"\x7fELF")


@pytest.mark.proof
def test_a_profile_guided_build_trains_with_the_compiled_modules(project: Path) -> None:
    (project / "bench").mkdir()
    for workload in ("hot_path.py", "training.py"):
        (project / "bench" / workload).write_text(REPORT)
    done = call(project, "build_wheel('dist')", {"REDOUBT_PROFILED": "1", "REDOUBT_OPT_LEVEL": "2"})
    assert report_of(project, result_of(done)) == "compiled cython"
    assert done.stdout.count("compiled cython\n") == 4


@pytest.mark.slow
def test_a_failed_compile_gives_an_interpreted_wheel_unless_compiling_is_required(project: Path) -> None:
    (project / "server" / "redoubt" / "packed.pyx").write_text("this is not Cython\n")
    assert call(project, "build_wheel('dist')", {"REDOUBT_MYPYC": "1"}).returncode == 1
    done = call(project, "build_wheel('dist')", {})
    assert "interpreted Redoubt server, because compilation failed" in done.stderr
    assert result_of(done).endswith("-py3-none-any.whl")
    assert report_of(project, result_of(done)) == "interpreted python"


@pytest.mark.slow
def test_a_missing_lua_source_fails_the_build_instead_of_falling_back(project: Path) -> None:
    (project / "server" / "redoubt" / "scripting").mkdir()
    (project / "server" / "redoubt" / "scripting" / "interpreter.pyx").touch()
    done = call(project, "build_wheel('dist')", {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": ""})
    assert done.returncode == 1
    assert "set REDOUBT_LUA_ARCHIVE" in done.stderr and "Traceback" not in done.stderr
    assert not list(project.glob("dist/*.whl"))


@pytest.mark.parametrize(
    "variables, expected",
    [
        ({}, EXTRAS["compile"] + EXTRAS["server"]),
        ({"REDOUBT_MYPYC": "0"}, []),
        (NO_COMPILER, []),
        (NO_HEADERS, []),
    ],
)
def test_the_compilers_are_build_requirements_only_if_they_will_run(
    project: Path, variables: dict[str, str], expected: list[str]
) -> None:
    assert result_of(call(project, "get_requires_for_build_wheel()", variables)) == str(expected)


@pytest.mark.parametrize(
    "variables, message",
    [
        ({"REDOUBT_MYPYC": "1", **NO_COMPILER}, "apt-get install gcc"),
        ({"REDOUBT_MYPYC": "1", **NO_HEADERS}, "apt-get install python3-dev"),
        ({"REDOUBT_MYPYC": "1", "CC": "false"}, "the C compiler false does not work"),
        ({"REDOUBT_MYPYC": "yes"}, "REDOUBT_MYPYC must be 0, 1 or unset"),
    ],
)
def test_an_impossible_request_fails_with_advice(
    project: Path, variables: dict[str, str], message: str
) -> None:
    done = call(project, "build_wheel('dist')", variables)
    assert done.returncode == 1
    assert message in done.stderr and "Traceback" not in done.stderr


def test_another_system_than_linux_gets_a_wheel_only_for_the_tools(project: Path) -> None:
    hook = "get_requires_for_build_wheel(setattr(backend.sys, 'platform', 'darwin'))"
    refused = call(project, hook, {})
    assert refused.returncode == 1
    assert "runs only on Linux" in refused.stderr and "REDOUBT_MYPYC=0" in refused.stderr
    assert result_of(call(project, hook, {"REDOUBT_MYPYC": "0"})) == "[]"


def test_the_server_refuses_to_start_on_another_system_than_linux() -> None:
    script = "import sys; from redoubt import launch; sys.platform = 'darwin'; launch.server()"
    done = subprocess.run([sys.executable, "-c", script, "--version"], capture_output=True, text=True)
    assert done.returncode == 1 and done.stderr.startswith("redoubt-server runs only on Linux")


def test_an_editable_install_is_interpreted_even_if_compiling_is_required(project: Path) -> None:
    assert result_of(call(project, "build_editable('dist')", {"REDOUBT_MYPYC": "1"})).endswith(
        "-none-any.whl"
    )
    assert not list(project.rglob("*.so"))
