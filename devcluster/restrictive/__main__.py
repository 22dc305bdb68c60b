"""Enforce the rules of the restrictive mode: `python -m devcluster.restrictive STATE`.

The process is an admission webhook, gives each namespace its quota, and is the HTTP proxy of all Pods. The
proxy forwards nothing, because everything that a Pod needs is in NO_PROXY. Each refusal is one log line.
"""

from __future__ import annotations

import json
import ssl
import sys
import threading
import time
from base64 import b64encode
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Final

from devcluster.api_client import ApiClient, ApiRefusal
from devcluster.control_plane import WEBHOOK
from devcluster.restrictive import rules
from devcluster.restrictive.rules import REFUSED, Json
from devcluster.state import Settings, State

NAMESPACE_POLL_S: Final = 0.5


class Restrictions:
    """The webhook, the proxy and the quotas of one devcluster."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._settings = settings = Settings.load(state)
        self._api = ApiClient(settings.api_url, settings.admin_token, state.pki / "ca.crt")
        self._restricted: set[str] = set()  # The uids of the namespaces that have their objects.
        proxy = f"http://{settings.control_plane_address}:{self._serve(_Proxy)}"
        self._variables = {"HTTPS_PROXY": proxy, "HTTP_PROXY": proxy, "NO_PROXY": ".svc,127.0.0.0/8"}

    def run(self) -> None:
        """Run until the process is killed. The devcluster is up once the webhook is registered."""
        self._restrict_namespaces()
        self._register(self._serve(_webhook(self), is_encrypted=True))
        while True:
            time.sleep(NAMESPACE_POLL_S)
            self._restrict_namespaces()

    def review(self, request: Json) -> Json:
        """Return the response to an admission request."""
        manifest, kind = request["object"], request["kind"]["kind"]
        response: Json = {"uid": request["uid"], "allowed": True}
        if kind == "Pod":
            violations = list(rules.pod_violations(manifest))
            patch = json.dumps(rules.pod_patch(manifest, self._variables)).encode()
            changes = {"patchType": "JSONPatch", "patch": b64encode(patch).decode()}
        else:
            services = self._api.request("GET", "/api/v1/services")
            violations, changes = list(rules.service_violations(manifest, services["items"])), {}
        if not violations:
            return response | changes
        message = "; ".join(violations)
        print(f"{REFUSED} {kind} {request['namespace']}/{request.get('name', '')}: {message}", flush=True)
        return response | {"allowed": False, "status": {"code": 403, "message": message}}

    def _serve(self, handler: type[BaseHTTPRequestHandler], *, is_encrypted: bool = False) -> int:
        server = _Server((self._settings.control_plane_address, 0), handler)
        if is_encrypted:  # The API server's certificate covers this address.
            context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
            context.load_cert_chain(self._state.pki / "apiserver.crt", self._state.pki / "apiserver.key")
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return server.server_port

    def _register(self, port: int) -> None:
        webhook = {
            "name": "restrictive.devcluster.redoubt.dev",
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "timeoutSeconds": 30,
            "clientConfig": {
                "url": f"https://{self._settings.control_plane_address}:{port}/",
                "caBundle": b64encode((self._state.pki / "ca.crt").read_bytes()).decode(),
            },
            "rules": [
                {"apiGroups": [""], "apiVersions": ["v1"], "resources": [plural], "operations": operations}
                for plural, operations in (("pods", ["CREATE"]), ("services", ["CREATE", "UPDATE"]))
            ],
        }
        collection, _, name = WEBHOOK.rpartition("/")
        with suppress(ApiRefusal):  # An earlier process has registered another port.
            self._api.request("DELETE", WEBHOOK)
        self._api.request("POST", collection, {"metadata": {"name": name}, "webhooks": [webhook]})

    def _restrict_namespaces(self) -> None:
        for namespace in self._api.request("GET", "/api/v1/namespaces")["items"]:
            name, uid = namespace["metadata"]["name"], namespace["metadata"]["uid"]
            if uid in self._restricted:
                continue
            for plural, spec in rules.NAMESPACE_OBJECTS.items():
                manifest = {"metadata": {"name": "restrictive"}, "spec": spec}
                with suppress(ApiRefusal):  # The object exists, or the namespace is terminating.
                    self._api.request("POST", f"/api/v1/namespaces/{name}/{plural}", manifest)
            self._restricted.add(uid)


class _Server(ThreadingHTTPServer):
    request_queue_size = 128  # The operator creates all Pods of a cluster at once.


class _Quiet(BaseHTTPRequestHandler):
    def log_message(self, format: str, *args: Any) -> None:
        """Keep the log for refusals."""


class _Proxy(_Quiet):
    def refuse(self) -> None:
        print(f"{REFUSED} by the proxy: {self.requestline}", flush=True)
        self.send_error(403, "This proxy forwards nothing")

    do_CONNECT = do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = refuse


def _webhook(restrictions: Restrictions) -> type[BaseHTTPRequestHandler]:
    class Webhook(_Quiet):
        def do_POST(self) -> None:
            review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            response = restrictions.review(review.pop("request"))
            body = json.dumps(review | {"response": response}).encode()
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    return Webhook


if __name__ == "__main__":
    Restrictions(State(Path(sys.argv[1]))).run()
