/**
 * Runs each fuzzer briefly, and checks two edge cases of the storage decoders. The `fuzz` campaign
 * runs the same fuzzers for longer.
 */

import { describe, expect, it } from "vitest";
import { decode } from "../../src/base/schema.ts";
import { decodeDiscovery } from "../../src/network/discovery/beacon.ts";
import { peerInfoSchema } from "../../src/formats/hello.ts";
import { decodeRequest, decodeResponse } from "../../src/formats/request-codec.ts";
import { readIdentity } from "../../src/storage/directory/identity.ts";
import { encodeBatchHeader, readBatchHeader } from "../../src/storage/log/batch-header.ts";
import { decodeBody, decodeLargeFrame } from "../../src/network/transport/codec.ts";
import { FuzzRandom } from "../support/fuzz/bytes.ts";
import { DatagramFuzzer } from "../support/fuzz/datagram-fuzzer.ts";
import { hostileValue, packHostile } from "../support/fuzz/malformed-msgpack.ts";
import { fuzzClient } from "../support/fuzz/malformed-responses.ts";
import { fuzzRecovery } from "../support/fuzz/recovery.ts";
import { FakeDisk } from "../support/storage/fake-disk.ts";

const decoders = {
  decodeBody,
  decodeLargeFrame,
  decodeRequest,
  decodeResponse,
  decodeDiscovery,
  decodePeerInfo: (bytes: Uint8Array) => decode(peerInfoSchema, bytes),
};

describe("a UDP transport endpoint under fuzzing", () => {
  it("drops and counts hostile datagrams while honest traffic continues", () => {
    const fuzzer = new DatagramFuzzer(1);
    while (fuzzer.total < 16_000 && fuzzer.next());
    expect(fuzzer.failures).toEqual([]);
    expect(fuzzer.fixture.delivered).toBeGreaterThan(1_000);
    expect(fuzzer.fixture.decoded).toBeGreaterThan(100);
    expect(fuzzer.fixture.node.endpoint.counters.dropped["invalid fragment"]).toBeGreaterThan(50);
  });

  it("fails the fuzz test if a deliberate bug stops it from counting dropped datagrams", () => {
    const fuzzer = new DatagramFuzzer(1);
    const { endpoint } = fuzzer.fixture.node;
    const receive = endpoint.receive.bind(endpoint);
    endpoint.receive = (datagram, from, nowMs) => {
      if (datagram.length > 20) receive(datagram, from, nowMs);
    };
    while (fuzzer.total < 16_000 && fuzzer.next());
    expect(fuzzer.failures.join(" ")).toContain("altered datagrams");
  });
});

describe("message decoders", () => {
  it.each(Object.entries(decoders))(
    "do not throw on random bytes or on arbitrary MessagePack (decoder: %s)",
    (_, decode) => {
      const random = new FuzzRandom(1);
      for (let round = 0; round < 1_000; round++) {
        decode(random.bytes(random.below(400)));
        decode(packHostile(Array.from({ length: random.below(30) }, () => hostileValue(random))));
      }
    },
  );
});

describe("RaftClient, when nodes send malformed responses", () => {
  it("finishes every call within its timeout, with a result or a RaftError", () => fuzzClient(20));
});

describe("startup with a randomly corrupted data directory", () => {
  it("never silently loses an acknowledged entry", () => fuzzRecovery(100));
});

describe("readIdentity", () => {
  it("reports an identity file that contains only a checksum as unreadable", () => {
    const disk = new FakeDisk();
    const file = disk.open("identity", true);
    file.writeSync(0, new TextEncoder().encode("\n00000000\n"));
    expect(readIdentity(disk)).toMatchObject({ ok: false, problem: "unreadable" });
  });
});

describe("readBatchHeader", () => {
  it("rejects a header whose first index is 0, even if its checksum is valid", () => {
    const header = { isFirst: false, length: 0, number: 1, checksumBefore: 0 };
    const readAt = (firstIndex: number) =>
      readBatchHeader(encodeBatchHeader({ ...header, firstIndex }, 7), 0, 7)?.firstIndex;
    expect([readAt(1), readAt(0)]).toEqual([1, undefined]);
  });
});
