"""Elects a leader, on Linux. See `raft help locks elect-a-leader-over-http`."""
import collections, contextlib, http.client, json, threading, time
from socket import SO_KEEPALIVE, SOL_SOCKET, SOL_TCP, TCP_KEEPIDLE, TCP_KEEPINTVL
gateways = collections.deque(["127.0.0.1:8080"])
now = lambda: time.clock_gettime(time.CLOCK_BOOTTIME)  # It also counts while the machine sleeps.
def call(method, path, headers={}, body=None, timeout=2):
    link = http.client.HTTPConnection(host := gateways[0], timeout=timeout)
    with contextlib.closing(link), contextlib.suppress(OSError, http.client.HTTPException):
        link.request(method, path, body, headers)
        link.sock.setsockopt(SOL_SOCKET, SO_KEEPALIVE, 1)  # Notices a dead machine.
        for it in TCP_KEEPIDLE, TCP_KEEPINTVL: link.sock.setsockopt(SOL_TCP, it, 1)
        if (status := (reply := link.getresponse()).status) < 500:
            return {**json.load(reply), "status": status, "id": reply.headers["Raft-Cluster-Id"]}
    gateways.rotate(gateways[0] == host); return {"status": 503}  # The next call tries another.
def lead(name, step):
    while (grant := call("POST", f"/locks/{name}?ttl=15s&wait=600s", timeout=610))["status"] != 200:
        if grant["status"] not in (423, 429, 503): raise RuntimeError(grant)
        time.sleep(1)
    token, ttl, headers = grant["token"], grant["ttlMs"] / 1000, {"Raft-Cluster-Id": grant["id"]}
    path, deadline, done = f"/locks/{name}?token={token}", 0, threading.Event()
    def renew():
        nonlocal deadline
        sent, status = now(), call("PUT", path, headers)["status"]
        deadline = {200: sent + ttl / 2, 404: 0, 409: 0}.get(status, deadline)  # 0 means lost.
    def keep_renewing():
        while not done.wait(ttl / 10): renew()
    renew(); threading.Thread(target=keep_renewing, daemon=True).start()
    try:
        while now() < deadline: step(f"lock={name}&token={token}", headers)
    finally: done.set(); call("DELETE", path, headers)
