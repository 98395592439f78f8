/** A small share of each fuzzing, of which the measure in test/chaos/campaigns/fuzz.ts gives more, and the
 *  structure of what decoders accept. */

import { describe, expect, it } from "vitest";
import { decode } from "../../src/base/schema.ts";
import { decodeDiscovery } from "../../src/discovery/beacon.ts";
import { peerInfoSchema } from "../../src/protocol/hello.ts";
import { decodeRequest, decodeResponse } from "../../src/protocol/request-codec.ts";
import { readIdentity } from "../../src/storage/directory/identity.ts";
import { encodeBatchHeader, readBatchHeader } from "../../src/storage/log/batch-header.ts";
import { decodeBody, decodeLargeFrame } from "../../src/transport/codec.ts";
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
  decodeIntroduction: (bytes: Uint8Array) => decode(peerInfoSchema, bytes),
};

describe("datagrams from an enemy", () => {
  it("are dropped and counted, and honest ones go on", () => {
    const fuzz = new DatagramFuzzer(1);
    while (fuzz.total < 16_000 && fuzz.next());
    expect(fuzz.failures).toEqual([]);
    expect(fuzz.fixture.delivered).toBeGreaterThan(1_000);
    expect(fuzz.fixture.decoded).toBeGreaterThan(100);
  });

  it("are missed where they are not counted", () => {
    const fuzz = new DatagramFuzzer(1);
    const { endpoint } = fuzz.fixture.node;
    const receive = endpoint.receive.bind(endpoint);
    endpoint.receive = (datagram, from, nowMs) => {
      if (datagram.length > 20) receive(datagram, from, nowMs);
    };
    while (fuzz.total < 16_000 && fuzz.next());
    expect(fuzz.failures.join(" ")).toContain("altered datagrams");
  });
});

it.each(Object.entries(decoders))(
  "%s gives a value or a reason for any bytes, and for any MessagePack",
  (_, decode) => {
    const rolls = new FuzzRandom(1);
    for (let round = 0; round < 1_000; round++) {
      decode(rolls.bytes(rolls.below(400)));
      decode(packHostile(Array.from({ length: rolls.below(30) }, () => hostileValue(rolls))));
    }
  },
);

it("a client ends every call in time with a result or a refusal, whatever nodes answer", () =>
  fuzzClient(20));

it("a start recovers, reports or refuses whatever is on the disk, and loses nothing without saying so", () =>
  fuzzRecovery(100));

it("an identity is unreadable that has a checksum and nothing else", () => {
  const disk = new FakeDisk();
  const file = disk.open("identity", true);
  file.writeSync(0, new TextEncoder().encode("\n00000000\n"));
  expect(readIdentity(disk)).toMatchObject({ ok: false, problem: "unreadable" });
});

it("a batch of entries before the first one is none, whatever its checksum says", () => {
  const head = { isFirst: false, length: 0, number: 1, checksumBefore: 0 };
  const readAt = (firstIndex: number) =>
    readBatchHeader(encodeBatchHeader({ ...head, firstIndex }, 7), 0, 7)?.firstIndex;
  expect([readAt(1), readAt(0)]).toEqual([1, undefined]);
});
