#!/usr/bin/env python3
"""Appends an entry to a cluster and reads it back: a client made from WIRE.md and CLIENT.md alone.

    python3 client.py ENTRY CLUSTER|FILE.key HOST:PORT...
"""

import hmac, itertools, os, socket, struct, sys, time
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

ASK, COOKIE, OPEN, ACCEPT, DATA = (b"rF\3" + bytes([kind]) for kind in range(1, 6))
AGAIN = {0, 1, 2, 3, 4, 5, 10, 11, 18}  # refused with one of these: say the same again
NUMBERS = dict(zip(range(0xCA, 0xD4), "fdBHIQbhiq"))  # MessagePack's, in struct's letters
LENGTHS = {0xC4: 1, 0xC5: 2, 0xC6: 4, 0xD9: 1, 0xDA: 2, 0xDB: 4, 0xDC: 2, 0xDD: 4}
counters, requests = itertools.count(1), itertools.count(1)


def pack(value):
    """None, a number from 0, up to 15 values, or bytes, as MessagePack."""
    if value is None:
        return b"\xc0"
    if isinstance(value, int):
        return struct.pack(">BI", 0xCE, value) if value < 2**32 else struct.pack(">Bd", 0xCB, value)
    if isinstance(value, list):
        return bytes([0x90 + len(value)]) + b"".join(map(pack, value))
    kind, size = next(k for k in ((0xC4, 1), (0xC5, 2), (0xC6, 4)) if len(value) < 256 ** k[1])
    return bytes([kind]) + len(value).to_bytes(size, "big") + value


def unpack(data, at=0):
    """The value that begins there, and where it ends."""
    kind, at = data[at], at + 1
    if kind < 0x80 or kind >= 0xE0:
        return (kind if kind < 0x80 else kind - 256), at
    if kind in (0xC0, 0xC2, 0xC3):
        return {0xC0: None, 0xC2: False, 0xC3: True}[kind], at
    if kind in NUMBERS:
        number = struct.Struct(">" + NUMBERS[kind])
        return number.unpack_from(data, at)[0], at + number.size
    if kind in LENGTHS:
        end = at + LENGTHS[kind]
        length, at = int.from_bytes(data[at:end], "big"), end
    else:
        length = kind & (0x1F if kind >= 0xA0 else 0x0F)
    if kind < 0xA0 or kind in (0xDC, 0xDD):
        values = []
        for _ in range(length):
            value, at = unpack(data, at)
            values.append(value)
        return values, at
    value = data[at : at + length]
    return (value if kind in (0xC4, 0xC5, 0xC6) else value.decode()), at + length


def derive(secret, info, size=32):
    """H: HKDF-SHA256."""
    key, block, derived = hmac.digest(b"raft wire 3", secret, "sha256"), b"", b""
    while len(derived) < size:
        block = hmac.digest(key, block + info + bytes([len(derived) // 32 + 1]), "sha256")
        derived += block
    return derived[:size]


def read_keys(cluster):
    """The client key and the nodes' public key."""
    if cluster.endswith(".key"):
        lines = [line.split() for line in open(cluster) if line.strip() and line[0] != "#"]
        fields = {line[0]: line[1] for line in lines}
        if "client" in fields:
            client, nodes = (bytes.fromhex(fields[name]) for name in ("client", "nodes"))
            return client, X25519PublicKey.from_public_bytes(nodes)
        secret = bytes.fromhex(fields["secret"])
    else:
        secret = derive(cluster.encode(), b"open cluster")
    nodes = X25519PrivateKey.from_private_bytes(derive(secret, b"nodes"))
    return derive(secret, b"client"), nodes.public_key()


class Node:
    """A node that was met at an address."""

    def __init__(self, address, keys):
        self.address, (self.key, self.nodes) = address, keys
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        for seconds in (0.1, 0.2, 0.4, 0.8, 1.6):
            if self.meet(seconds):
                return
        raise TimeoutError(f"{address} does not answer")

    def meet(self, seconds):
        """ASK, COOKIE, OPEN, ACCEPT: whether all four came through."""
        self.id, pair = os.urandom(4), X25519PrivateKey.generate()
        public = pair.public_key().public_bytes(Encoding.Raw, PublicFormat.Raw)
        ask = ASK + self.id + bytes(48)
        self.socket.sendto(ask + derive(self.key, ask, 16), self.address)
        answer = self.receive(COOKIE + self.id, seconds)
        if answer is None or answer[56:] != derive(self.key, answer[:56], 16):
            return False
        asked, cookie = answer[8:40], answer[40:56]
        shared = pair.exchange(X25519PublicKey.from_public_bytes(asked)) + pair.exchange(self.nodes)
        keys = derive(shared + self.key, asked + cookie + self.id + public, 64)
        self.out, self.back, self.peer = AESGCM(keys[:32]), AESGCM(keys[32:]), cookie[:4]
        counter = next(counters).to_bytes(8, "big")
        head = OPEN + self.peer + counter + self.id + public
        head += derive(self.key, cookie + head, 16)
        self.say(head, [os.urandom(16), 65536, None])
        answer = self.receive(ACCEPT + self.id, seconds)
        return answer is not None and self.opened(answer) is not None

    def say(self, head, body):
        """Seals a body behind its head, in which the counter stands at 8."""
        sealed = self.out.encrypt(bytes(4) + head[8:16], pack(body), head)
        self.socket.sendto(head + sealed, self.address)

    def opened(self, datagram):
        """What is in a sealed datagram, or None."""
        try:
            sealed, head = datagram[16:], datagram[:16]
            return unpack(self.back.decrypt(bytes(4) + head[8:], sealed, head))[0]
        except InvalidTag:
            return None

    def receive(self, head, seconds):
        """The next datagram that begins so, or None."""
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0:
            self.socket.settimeout(left)
            try:
                datagram = self.socket.recv(65535)
            except socket.timeout:
                break
            if datagram.startswith(head):
                return datagram
        return None

    def ask(self, request):
        """The answer to a request, or None when nothing comes back within a second."""
        number = next(requests)
        head = DATA + self.peer + next(counters).to_bytes(8, "big")
        self.say(head, [0, None, [3, number, 0, pack(request)]])
        end = time.monotonic() + 1
        while datagram := self.receive(DATA + self.id, end - time.monotonic()):
            for frame in (self.opened(datagram) or [])[2:]:
                if frame[:2] == [4, number]:
                    return unpack(frame[2])[0]
        return None


def ask(addresses, keys, request):
    """Says it to one node after the other, until one has done it."""
    leader = None
    for address in itertools.islice(itertools.cycle(addresses), 100):
        try:
            answer = Node(leader or address, keys).ask(request)
        except TimeoutError as error:
            print(error, file=sys.stderr)
            answer = None
        leader = None
        if answer is not None and answer[0] != 6:
            return answer
        if answer is not None:
            code, text, hint = answer[1:4]
            if code not in AGAIN:
                sys.exit(f"refused with {code}: {text}")
            if hint and hint[2]:
                leader = tuple(hint[2])
            else:
                time.sleep(0.1)
    sys.exit("no node has done it")


def main(entry, cluster, *addresses):
    keys = read_keys(cluster)
    nodes = [(host, int(port)) for host, port in (address.rsplit(":", 1) for address in addresses)]
    payloads = b"\xdd" + (1).to_bytes(4, "big") + pack(entry.encode())
    index = ask(nodes, keys, [0, os.urandom(16), 1, 1, 0, None, payloads])[1]
    records = ask(nodes, keys, [1, index, 1000, 0, 0])[1]
    first, _term, _kind, _time, _client, _sequence, entries = unpack(records, 8)[0]
    print(index, entries[index - first].decode())


main(*sys.argv[1:])
