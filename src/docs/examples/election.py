"""Elects a leader through raft's HTTP gateways, on Linux.

See `raft help locks elect-a-leader-over-http`. A gateway on another machine needs the token in the
file $RAFT_HTTP_TOKEN_FILE, or an address that starts with https:// and a certificate in `tls`.
"""

import collections
import contextlib
import http.client
import json
import logging
import os
import pathlib
import socket
import ssl
import string
import sys
import threading
import time
import urllib.parse
from collections.abc import Callable, Mapping
from typing import Any

# Each gateway is HOST:PORT or https://HOST:PORT.
gateways = collections.deque(["127.0.0.1:8080"])
# For mutual TLS, call tls.load_verify_locations(CA) and tls.load_cert_chain(CERTIFICATE, KEY).
tls = ssl.create_default_context()

TTL_SECONDS = 15
WAIT_SECONDS = 45  # After 60 s, nginx would count the request as a failure of its gateway.
CONNECT_TIMEOUT_SECONDS = 5

_log = logging.getLogger(__name__)
_thread = threading.local()
_is_stopping = False


def lead(name: str, step: Callable[[str, dict[str, str]], object]) -> None:
    """Waits for a lock, and calls `step(fence, headers)` repeatedly until it is lost or in doubt.

    Each step must take less than 30% of the TTL, and send the query `fence` and the `headers` with
    its writes. The lock is released however this call ends. Raises RuntimeError if a gateway
    refuses the request for a lasting reason, such as a wrong token.
    """
    name = urllib.parse.quote(name, safe="%")
    grant = _acquire(name)
    ttl = grant["ttlMs"] / 1000
    path = f"/locks/{name}?token={grant['token']}"
    headers = {"Raft-Cluster-Id": grant["id"]}
    deadline = 0.0
    done = threading.Event()

    def renew() -> None:
        nonlocal deadline
        sent = now()
        status = call("PUT", path, headers)["status"]
        if status == 200:
            deadline = sent + ttl / 2
        elif status in (404, 409):  # The lock is lost.
            deadline = 0.0

    def keep_renewing() -> None:
        while not done.wait(ttl / 10):
            renew()

    try:
        _thread.is_leading = True
        renew()  # The grant may have been delayed on its way.
        threading.Thread(target=keep_renewing, daemon=True).start()
        while now() < deadline and not _is_stopping:
            step(f"lock={name}&token={grant['token']}", headers)
    finally:
        done.set()
        for _ in range(len(gateways)):
            if call("DELETE", path, headers)["status"] != 503:
                break
        _thread.is_leading = False
    if _is_stopping:
        sys.exit()


def stop(*_: object) -> None:
    """Handles a signal. A standby exits at once, and a leader after its step and the release."""
    global _is_stopping
    _is_stopping = True
    if not getattr(_thread, "is_leading", False):
        sys.exit()


def call(
    method: str,
    path: str,
    headers: Mapping[str, str] | None = None,
    body: str | bytes | None = None,
    timeout: float = 2,
) -> dict[str, Any]:
    """Sends one request, with text in UTF-8.

    Returns the JSON fields of the response, its `status`, its `body` as bytes and the cluster's
    `id`. If the gateway fails, the result has only the status 503, a write may still take effect,
    and the next call uses the next gateway.
    """
    gateway = gateways[0]
    path = urllib.parse.quote(path, safe=string.punctuation)
    body = body.encode() if isinstance(body, str) else body
    headers = dict(headers or {})
    if token_file := os.environ.get("RAFT_HTTP_TOKEN_FILE"):
        token = pathlib.Path(token_file).read_text().strip()
        headers.setdefault("Authorization", f"Bearer {token}")
    try:
        with contextlib.closing(_connect(gateway, timeout)) as connection:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            data = response.read()
        fields = _parse_fields(data)
        if response.status < 500:
            cluster_id = response.getheader("Raft-Cluster-Id")
            return {**fields, "status": response.status, "body": data, "id": cluster_id}
        reason = f"{response.status} {fields.get('detail', response.reason)}"
    except (OSError, http.client.HTTPException) as error:
        reason = str(error)
    _log.warning("The gateway %s failed: %s", gateway, reason)
    if gateways[0] == gateway:  # Another thread may have moved on already.
        gateways.rotate()
    return {"status": 503}


def now() -> float:
    """Returns a time in seconds that also advances while the machine sleeps."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def _acquire(name: str) -> dict[str, Any]:
    """Waits for the lock through outages, and returns the grant."""
    path = f"/locks/{name}?ttl={TTL_SECONDS}s&wait={WAIT_SECONDS}s"
    while not _is_stopping:
        result = call("POST", path, timeout=WAIT_SECONDS + 10)
        if result["status"] == 200:
            return result
        if result["status"] in (429, 503):
            time.sleep(1)
        elif result["status"] != 423:  # 423 means that the wait has ended without the lock.
            raise RuntimeError(result)
    sys.exit()


def _connect(gateway: str, timeout: float) -> http.client.HTTPConnection:
    """Opens a connection that notices within seconds if the gateway's machine dies."""
    url = urllib.parse.urlsplit(gateway if "://" in gateway else f"http://{gateway}")
    connection = (
        http.client.HTTPSConnection(url.netloc, context=tls)
        if url.scheme == "https"
        else http.client.HTTPConnection(url.netloc)
    )
    connection.timeout = min(timeout, CONNECT_TIMEOUT_SECONDS)
    connection.connect()
    connection.sock.settimeout(timeout)
    connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    connection.sock.setsockopt(socket.SOL_TCP, socket.TCP_KEEPIDLE, 1)
    connection.sock.setsockopt(socket.SOL_TCP, socket.TCP_KEEPINTVL, 1)
    return connection


def _parse_fields(data: bytes) -> dict[str, Any]:
    """Returns the fields of a JSON object, or none for any other data."""
    try:
        value = json.loads(data)
    except ValueError:
        return {}
    return value if isinstance(value, dict) else {}
