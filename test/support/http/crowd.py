"""Plays many HTTP clients that stop reading soon after their responses have begun.

Usage: crowd.py PORT FILE, where FILE has a JSON list of requests. Prints "connected" when all are
sent, and then the status of each response once its body has begun.

This is Python because Node.js cannot give a TCP socket the small buffers and segments of a LAN. On
loopback, the kernel would otherwise accept megabytes for each client.
"""

import json
import pathlib
import selectors
import socket
import sys

BODY_BEGUN_BYTES = 1000

selector = selectors.DefaultSelector()
clients = []
for request in json.loads(pathlib.Path(sys.argv[2]).read_text()):
    client = socket.socket()
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
    client.connect(("127.0.0.1", int(sys.argv[1])))
    client.sendall(request.encode())
    selector.register(client, selectors.EVENT_READ, bytearray())
    clients.append(client)
print("connected", flush=True)

while True:
    for key, _ in selector.select():
        data = key.fileobj.recv(BODY_BEGUN_BYTES)
        key.data.extend(data)
        if not data or len(key.data) >= BODY_BEGUN_BYTES or key.data.endswith(b"}\n"):
            selector.unregister(key.fileobj)
            print(key.data[9:12].decode() or "closed", flush=True)
