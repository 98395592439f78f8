/** Tests how `raft simulate --trace` describes the contents of a dropped datagram. */

import { describe, expect, it } from "vitest";
import { pack } from "../../../../src/base/msgpack.ts";
import type { WireFrame } from "../../../../src/formats/frames.ts";
import {
  type Contents,
  DatagramContents,
} from "../../../../src/teaching/simulator/datagram-contents.ts";
import { encodeFrame } from "../../../../src/network/transport/codec.ts";

const FROM = { host: "10.0.0.1", port: 7401 };
const TO = { host: "10.0.0.2", port: 7402 };

function send(contents: DatagramContents, ...frames: WireFrame[]): readonly Contents[] {
  const datagram = new Uint8Array(64);
  contents.record(FROM, TO, datagram, pack([0, null, ...frames.map(encodeFrame)]));
  return contents.describe(datagram);
}

/** Splits `frame` into chunks of 1,000 bytes, and returns the chunk at `index`. */
function fragment(frame: WireFrame, stream: number, index: number): WireFrame {
  const encoded = pack(encodeFrame(frame));
  const bytes = encoded.subarray(index * 1_000, (index + 1) * 1_000);
  return { type: "chunk", stream, totalBytes: encoded.length, chunkBytes: 1_000, index, bytes };
}

describe("DatagramContents (labels dropped datagrams in a simulation trace)", () => {
  it("lists every message that a datagram contains", () => {
    const timeoutNow = {
      type: "raft",
      message: { type: "timeoutNow", term: 2, round: 1 },
    } as const;
    const request = {
      type: "request",
      attemptId: 1,
      hops: 0,
      caller: null,
      body: new Uint8Array(1),
    } as const;
    expect(send(new DatagramContents(), timeoutNow, request)).toEqual([
      timeoutNow.message,
      "client request",
    ]);
  });

  it("labels the fragments of a large AppendEntries message as AppendEntries, and other fragments as 'large message'", () => {
    const contents = new DatagramContents();
    const bytes = new Uint8Array(2_500);
    const fields = { prevLogIndex: 1, prevLogTerm: 1, leaderCommit: 1, records: [] };
    const message = { type: "append", term: 2, round: 1, ...fields } as const;
    const append = { type: "raft", message, bytes } as const;
    const response = { type: "response", attemptId: 4, body: bytes } as const;
    const fragments = [fragment(append, 1, 0), fragment(response, 2, 0), fragment(append, 1, 2)];
    expect(fragments.flatMap((frame) => send(contents, frame))).toEqual([
      "AppendEntries (fragment 1 of 3)",
      "large message (fragment 1 of 3)",
      "AppendEntries (fragment 3 of 3)",
    ]);
  });

  it("does not reuse an old datagram's label when a new datagram occupies the same buffer", () => {
    const contents = new DatagramContents();
    const datagram = new Uint8Array(64);
    contents.record(FROM, TO, datagram, pack([0, null]));
    expect(contents.describe(datagram)).toEqual(["keep-alive (not a Raft message)"]);
    contents.record(FROM, TO, datagram);
    expect(contents.describe(datagram)).toEqual(["connection handshake (not a Raft message)"]);
  });
});
