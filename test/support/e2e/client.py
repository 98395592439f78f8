#!/usr/bin/env python3
"""Asks a node for its beacon, appends an entry and reads it back, and then puts and gets a key.

This client uses only what WIRE.md, CLIENT.md and the store's encoding specify.

    python3 client.py ENTRY CLUSTER|FILE.key HOST:PORT...
"""

import hashlib, hmac, itertools, os, socket, struct, sys, time
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

# The first four bytes of each message type: magic, version and type.
COOKIE_REQUEST, COOKIE_REPLY, INITIATION, RESPONSE, DATA = (
    b"rF\5" + bytes([message_type]) for message_type in range(1, 6)
)
# The rejection codes after which the client sends the same request again.
RETRYABLE_CODES = {0, 1, 2, 3, 4, 5, 10, 11, 18}
# The `struct` format character for each MessagePack number type.
NUMBER_FORMATS = dict(zip(range(0xCA, 0xD4), "fdBHIQbhiq"))
# The size of the length field for each MessagePack binary, string and array type.
LENGTH_SIZES = {0xC4: 1, 0xC5: 2, 0xC6: 4, 0xD9: 1, 0xDA: 2, 0xDB: 4, 0xDC: 2, 0xDD: 4}
counters, attempt_ids = itertools.count(1), itertools.count(1)


def pack(value):
    """Encodes None, a non-negative integer, a short list or text, or bytes as MessagePack."""
    if value is None:
        return b"\xc0"
    if isinstance(value, int):
        return struct.pack(">BI", 0xCE, value) if value < 2**32 else struct.pack(">Bd", 0xCB, value)
    if isinstance(value, str):
        return bytes([0xA0 + len(value.encode())]) + value.encode()
    if isinstance(value, list):
        return bytes([0x90 + len(value)]) + b"".join(map(pack, value))
    kind, size = next(k for k in ((0xC4, 1), (0xC5, 2), (0xC6, 4)) if len(value) < 256 ** k[1])
    return bytes([kind]) + len(value).to_bytes(size, "big") + value


def unpack(data, offset=0):
    """Decodes the MessagePack value at `offset`. Returns it and the offset of its end."""
    kind, offset = data[offset], offset + 1
    if kind < 0x80 or kind >= 0xE0:
        return (kind if kind < 0x80 else kind - 256), offset
    if kind in (0xC0, 0xC2, 0xC3):
        return {0xC0: None, 0xC2: False, 0xC3: True}[kind], offset
    if kind in NUMBER_FORMATS:
        number = struct.Struct(">" + NUMBER_FORMATS[kind])
        return number.unpack_from(data, offset)[0], offset + number.size
    if kind in LENGTH_SIZES:
        end = offset + LENGTH_SIZES[kind]
        length, offset = int.from_bytes(data[offset:end], "big"), end
    else:
        length = kind & (0x1F if kind >= 0xA0 else 0x0F)
    if kind < 0xA0 or kind in (0xDC, 0xDD):
        values = []
        for _ in range(length):
            value, offset = unpack(data, offset)
            values.append(value)
        return values, offset
    value = data[offset : offset + length]
    return (value if kind in (0xC4, 0xC5, 0xC6) else value.decode()), offset + length


def pack_fields(*fields):
    """Encodes non-negative integers and byte arrays in the store's encoding."""
    packed = bytearray()
    for field in fields:
        is_bytes = isinstance(field, bytes)
        rest, group = divmod(len(field) if is_bytes else field, 64)
        while rest > 0:
            packed.append(0x80 | group)
            rest, group = divmod(rest, 128)
        packed += bytes([group]) + (field if is_bytes else b"")
    return bytes(packed)


def unpack_fields(data, types):
    """Decodes a non-negative integer for each "i" in `types`, and a byte array for each "b"."""
    stream = iter(data)
    for kind in types:
        byte = next(stream)
        number, shift = byte & 0x3F, 6
        while byte & 0x80:
            byte = next(stream)
            number, shift = number | (byte & 0x7F) << shift, shift + 7
        yield number if kind == "i" else bytes(itertools.islice(stream, number))


def discover(address):
    """Sends a discovery query to a node, and returns the fields of its beacon."""
    cipher = AESGCM(hashlib.sha256(b"raft discovery 1").digest())
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
        udp.settimeout(1)
        for _ in range(10):
            header, query = b"rB\2\1" + os.urandom(12), pack([os.urandom(16), "0.0.0.0", 2, None])
            udp.sendto(header + cipher.encrypt(header[4:], query, header), address)
            try:
                reply = udp.recv(1024)
            except socket.timeout:
                continue
            return unpack(cipher.decrypt(reply[4:16], reply[16:], reply[:16]))[0]
    sys.exit(f"{address} sends no beacon")


def kdf(secret, info, size=32):
    """Derives `size` bytes with HKDF-SHA256. This is the function KDF in WIRE.md."""
    key, block, derived = hmac.digest(b"raft wire 3", secret, "sha256"), b"", b""
    while len(derived) < size:
        block = hmac.digest(key, block + info + bytes([len(derived) // 32 + 1]), "sha256")
        derived += block
    return derived[:size]


def read_keys(cluster):
    """Returns the client key and the nodes' static public key for a key file or cluster name."""
    if cluster.endswith(".key"):
        lines = [line.split() for line in open(cluster) if line.strip() and line[0] != "#"]
        fields = {line[0]: line[1] for line in lines}
        if "client" in fields:
            client, static = (bytes.fromhex(fields[name]) for name in ("client", "nodes"))
            return client, X25519PublicKey.from_public_bytes(static)
        secret = bytes.fromhex(fields["secret"])
    else:
        secret = kdf(cluster.encode(), b"open cluster")
    static = X25519PrivateKey.from_private_bytes(kdf(secret, b"nodes"))
    return kdf(secret, b"client"), static.public_key()


class Session:
    """A secure session with the node at one address."""

    def __init__(self, address, keys):
        self.address, (self.client_key, self.static_public) = address, keys
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        for timeout in (0.1, 0.2, 0.4, 0.8, 1.6):
            if self.handshake(timeout):
                return
        raise TimeoutError(f"{address} does not respond")

    def handshake(self, timeout):
        """Runs the four-message handshake once. Returns True if it succeeded."""
        self.local_index, ephemeral = os.urandom(4), X25519PrivateKey.generate()
        public = ephemeral.public_key().public_bytes(Encoding.Raw, PublicFormat.Raw)
        request = COOKIE_REQUEST + self.local_index + bytes(48)
        self.socket.sendto(request + kdf(self.client_key, request, 16), self.address)

        reply = self.receive(COOKIE_REPLY + self.local_index, timeout)
        if reply is None or reply[56:] != kdf(self.client_key, reply[:56], 16):
            return False
        remote_public, cookie = reply[8:40], reply[40:56]
        ee = ephemeral.exchange(X25519PublicKey.from_public_bytes(remote_public))
        es = ephemeral.exchange(self.static_public)
        transcript = remote_public + cookie + self.local_index + public
        keys = kdf(ee + es + self.client_key, transcript, 64)
        self.send_cipher, self.receive_cipher = AESGCM(keys[:32]), AESGCM(keys[32:])
        self.remote_index = cookie[:4]

        counter = next(counters).to_bytes(8, "big")
        header = INITIATION + self.remote_index + counter + self.local_index + public
        header += kdf(self.client_key, cookie + header, 16)
        self.send(header, [os.urandom(16), 65536, None])
        response = self.receive(RESPONSE + self.local_index, timeout)
        return response is not None and self.decrypt(response) is not None

    def send(self, header, payload):
        """Encrypts and sends a payload. The nonce is the counter in bytes 8 to 15 of the header."""
        ciphertext = self.send_cipher.encrypt(bytes(4) + header[8:16], pack(payload), header)
        self.socket.sendto(header + ciphertext, self.address)

    def decrypt(self, datagram):
        """Returns the decoded payload of a datagram, or None if authentication fails."""
        try:
            header, ciphertext = datagram[:16], datagram[16:]
            return unpack(self.receive_cipher.decrypt(bytes(4) + header[8:], ciphertext, header))[0]
        except InvalidTag:
            return None

    def receive(self, prefix, timeout):
        """Returns the next datagram that starts with `prefix`, or None after `timeout` seconds."""
        deadline = time.monotonic() + timeout
        while (remaining := deadline - time.monotonic()) > 0:
            self.socket.settimeout(remaining)
            try:
                datagram = self.socket.recv(65535)
            except socket.timeout:
                break
            if datagram.startswith(prefix):
                return datagram
        return None

    def call(self, request):
        """Sends a request once. Returns the response, or None if none arrives within a second."""
        attempt_id = next(attempt_ids)
        header = DATA + self.remote_index + next(counters).to_bytes(8, "big")
        self.send(header, [0, None, [3, attempt_id, 0, None, pack(request)]])
        deadline = time.monotonic() + 1
        while datagram := self.receive(DATA + self.local_index, deadline - time.monotonic()):
            for frame in (self.decrypt(datagram) or [])[2:]:
                if frame[:2] == [4, attempt_id]:
                    return unpack(frame[2])[0]
        return None


def call_cluster(addresses, keys, request):
    """Sends a request to one node after another, following leader hints, until it succeeds."""
    leader = None
    for address in itertools.islice(itertools.cycle(addresses), 100):
        try:
            response = Session(leader or address, keys).call(request)
        except TimeoutError as error:
            print(error, file=sys.stderr)
            response = None
        leader = None
        if response is not None and response[0] != 6:
            return response
        if response is not None:
            code, text, hint = response[1:4]
            if code not in RETRYABLE_CODES:
                sys.exit(f"rejected with code {code}: {text}")
            if hint and hint[2]:
                leader = tuple(hint[2])
            else:
                time.sleep(0.1)
    sys.exit("no node completed the request")


def main(entry, cluster, *addresses):
    keys = read_keys(cluster)
    nodes = [(host, int(port)) for host, port in (address.rsplit(":", 1) for address in addresses)]
    print("node", discover(nodes[0])[5])

    def append(code, payload):
        payloads = b"\xdd" + (1).to_bytes(4, "big") + pack(payload)
        return call_cluster(nodes, keys, [code, os.urandom(16), 1, 1, 0, None, payloads])

    index = append(0, entry.encode())[1]
    records = call_cluster(nodes, keys, [1, index, 1000, 0, 0])[1]
    first, _term, _kind, _time, _client, _sequence, entries = unpack(records, 8)[0]
    print(index, entries[index - first].decode())

    # The value is long enough for its length to need two bytes.
    append(18, pack_fields(1, 0b11, b"k", entry.encode() * 20))
    for limit, types in ((0, "iiii"), (1, "iiii" + "biiibii")):
        reply = call_cluster(nodes, keys, [17, 0, pack_fields(0, b"k", b"", 0, limit, 0), 1])[1]
        fields = unpack_fields(reply, types)
        print(*(field.decode() if isinstance(field, bytes) else field for field in fields))


main(*sys.argv[1:])
