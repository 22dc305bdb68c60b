"""Get short-lived bucket credentials from the token endpoint of EKS Pod Identity, GKE or Azure.

The library (obstore) calls a `TokenSource` method, caches the result and calls again before the expiry. The
library's own providers can fall back to the node's metadata service, and so to another identity. This module
contacts only the endpoint that the variables name, and follows no redirect.

Sources: "Container credential provider" (AWS), "About Workload Identity Federation for GKE" (Google) and
"OAuth 2.0 client credentials flow" (Microsoft).
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from http.client import HTTPException
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote, urlencode
from urllib.request import HTTPHandler, HTTPSHandler, OpenerDirector, ProxyHandler, Request

from redoubt.backup.stores.credentials import AZURE_IDENTITY, METADATA_HOST, POD_IDENTITY
from redoubt.backup.stores.errors import TokenError
from redoubt.toolkit.proxies import proxy_for
from redoubt.toolkit.transfer.secret_files import read_secret

if TYPE_CHECKING:
    from obstore.store import AzureBearerToken, GCSCredential, S3Credential

GKE_TOKEN_PATH: Final = "/computeMetadata/v1/instance/service-accounts/default/token"
REPLY_BYTES_MAX: Final = 64 * 1024  # A token has a few kilobytes.
HEADER_VALUE: Final = re.compile(r"[!-~]+")


class TokenSource:
    """The credential providers. Each call reads the token file again, because the kubelet rotates it."""

    def __init__(self, variables: Mapping[str, str], timeout_s: float) -> None:
        self._variables = variables
        self._timeout_s = timeout_s

    def eks(self) -> S3Credential:
        """Exchange the ServiceAccount token at the EKS Pod Identity Agent."""
        url, token_file = (self._variables[name] for name in POD_IDENTITY)
        request = Request(url, headers={"Authorization": read_secret(token_file, "token file")})
        with self._reply(request) as reply:
            return {
                "access_key_id": _header_value(reply["AccessKeyId"]),
                "secret_access_key": _header_value(reply["SecretAccessKey"]),
                "token": _header_value(reply["Token"]),
                "expires_at": datetime.fromisoformat(reply["Expiration"]).astimezone(UTC),
            }

    def gke(self) -> GCSCredential:
        """Get an access token from the GKE metadata server."""
        url = f"http://{self._variables[METADATA_HOST]}{GKE_TOKEN_PATH}"
        return self._access_token(Request(url, headers={"Metadata-Flavor": "Google"}))

    def azure(self) -> AzureBearerToken:
        """Exchange the ServiceAccount token at Microsoft Entra ID."""
        authority, tenant, client, token_file = (self._variables[name] for name in AZURE_IDENTITY)
        form = {
            "grant_type": "client_credentials",
            "scope": "https://storage.azure.com/.default",
            "client_id": client,
            "client_assertion_type": "urn:ietf:params:oauth:client-assertion-type:jwt-bearer",
            "client_assertion": read_secret(token_file, "token file"),
        }
        url = f"{authority.rstrip('/')}/{quote(tenant)}/oauth2/v2.0/token"
        return self._access_token(Request(url, urlencode(form).encode()))

    def _access_token(self, request: Request) -> GCSCredential:
        with self._reply(request) as reply:
            expires_at = datetime.now(UTC) + timedelta(seconds=int(reply["expires_in"]))
            return {"token": _header_value(reply["access_token"]), "expires_at": expires_at}

    @contextmanager
    def _reply(self, request: Request) -> Iterator[Any]:
        """Yield the JSON reply. Raises TokenError, also if the block finds the reply malformed."""
        try:
            with _opener(request).open(request, timeout=self._timeout_s) as response:
                status, body = response.status, response.read(REPLY_BYTES_MAX).decode(errors="replace")
            if status != 200:
                raise TokenError(f"status code: {status}: {body}")
            yield json.loads(body)
        except (OSError, HTTPException) as error:
            raise TokenError(f"error sending request - {getattr(error, 'reason', error)}") from None
        except KeyError, TypeError, ValueError, OverflowError:
            raise TokenError("invalid data - the token file or the reply is malformed") from None


def _opener(request: Request) -> OpenerDirector:
    opener = OpenerDirector()
    if request.type != "https":
        # A plain HTTP endpoint is local to the node, so its tokens must not pass through a proxy.
        opener.add_handler(HTTPHandler())
        return opener
    opener.add_handler(HTTPSHandler())
    if proxy := proxy_for(request.full_url):
        opener.add_handler(ProxyHandler({"https": proxy}))
    return opener


def _header_value(value: str) -> str:
    """Refuse a value on which the library would panic."""
    if not HEADER_VALUE.fullmatch(value):
        raise ValueError
    return value
