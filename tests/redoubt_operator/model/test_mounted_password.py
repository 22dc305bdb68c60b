"""The password file that Pods mount gives a server exactly the password of the user's Secret."""

import base64
import shutil
import subprocess

import pytest

from redoubt_operator.kubectl.passthrough import PASSWORD_PATH, READ_PASSWORD
from redoubt_operator.model.keyring import Keyring
from redoubt_operator.model.password_record import (
    Password,
    PasswordRecord,
    PasswordState,
    render_record_secret,
)
from testbed.processes import server_process


@pytest.mark.process
@pytest.mark.parametrize("password", ["\ufeffhunter2", " hünter2 "], ids=["byte order mark", "spaces"])
def test_the_server_and_the_plugin_read_the_recorded_password(tmp_path, password):
    keyring = Keyring()
    record = PasswordRecord((Password(keyring.add(password), PasswordState.WORKING),))
    secret = render_record_secret("demo", "default", None, record, keyring)
    (tmp_path / "password").write_bytes(base64.b64decode(secret["data"]["password"]))
    with server_process("--requirepass-file", str(tmp_path / "password")) as server:
        assert server.connect().ask("AUTH", password).text == b"OK"
    script = READ_PASSWORD.replace(PASSWORD_PATH, "password")
    (tmp_path / "cat").symlink_to(shutil.which("cat"))  # A minimal image has few other programs.
    read = subprocess.check_output(["/bin/sh", "-c", script], cwd=tmp_path, env={"PATH": str(tmp_path)})
    assert read == password.encode()
