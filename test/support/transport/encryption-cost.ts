/** Measures the cost of encryption, as a unit of CPU time that grows on a slower machine. */
import { createSecretKey } from "node:crypto";
import { releaseBuffer } from "../../../src/network/transport/buffer-pool.ts";
import {
  MESSAGE_TYPE,
  decryptDatagram,
  readHeader,
  encryptDatagram,
} from "../../../src/network/transport/datagram.ts";

/** The size of a datagram body that carries one 100-byte entry, including all headers. */
const BODY_BYTES = 160;
const ENCRYPTION_BURSTS = 10;
const DATAGRAMS_PER_BURST = 2_000;

/**
 * Returns the CPU time to encrypt and decrypt one datagram, in microseconds. The buffer is reused,
 * as it is by a real socket.
 *
 * The result comes from the fastest of several bursts, because other processes and the runtime's
 * background threads can only slow a burst down. The first half of the bursts is a warm-up.
 */
export function measureEncryption(): number {
  let minUs = Infinity;
  for (let burst = -ENCRYPTION_BURSTS; burst < ENCRYPTION_BURSTS; burst++) {
    const before = process.cpuUsage();
    for (let i = 0; i < DATAGRAMS_PER_BURST; i++) {
      const datagram = encrypt();
      decrypt(datagram);
      releaseBuffer(datagram);
    }
    const { user, system } = process.cpuUsage(before);
    if (burst >= 0) minUs = Math.min(minUs, user + system);
  }
  return minUs / DATAGRAMS_PER_BURST;
}

const KEY = createSecretKey(Buffer.alloc(32, 1));
const BODY = Buffer.alloc(BODY_BYTES, 3);
let counter = 0;

function encrypt(): Uint8Array {
  return encryptDatagram(
    KEY,
    { type: MESSAGE_TYPE.data, sessionIndex: 1, counter: ++counter },
    BODY,
  );
}

function decrypt(datagram: Uint8Array): void {
  const header = readHeader(datagram);
  if (typeof header === "string") throw new Error(`invalid datagram header: ${header}`);
  if (decryptDatagram(KEY, datagram, header) === null)
    throw new Error("the datagram could not be decrypted");
}
