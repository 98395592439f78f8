/**
 * Compares the messages between a node and its store service with `pipe-messages.txt`. Both
 * processes are the same build, so unlike the other golden files, this one may change in a release.
 */

import { describe, expect, it } from "vitest";
import { decode, encode, type Schema } from "../../../../src/base/schema.ts";
import {
  type NodeMessage,
  nodeMessages,
  type ServiceMessage,
  serviceMessages,
} from "../../../../src/formats/kv/pipe-messages.ts";
import { bytes, storeState } from "../../../support/fuzz/sample-frames.ts";
import { hex16 } from "../../../support/transport/sample-hellos.ts";

/** The fields of one message of each type. A new type without a sample is a type error. */
type Samples<Message extends { type: string }> = {
  readonly [Each in Message as Each["type"]]: Omit<Each, "type">;
};

const FROM_NODE: Samples<NodeMessage> = {
  state: {
    ...{ clusterId: hex16(0xcc), firstTerm: 1, term: 2, leaderId: 3, isLeader: true },
    ...{ members: [{ id: 3, incarnation: hex16(0x33) }], isSnapshotNeeded: false },
    ...{ snapshotRoomBytes: 4, isBehind: true, isDiskFull: false, leasesServedAtMs: 5 },
    ...{ isOwnDiskFull: true, lagsOnFullDisk: false, isDiverged: true },
  },
  load: { store: storeState, firstIndex: 1 },
  records: { runs: [bytes], lastIndex: 1, lastTerm: 2, otherBytes: 3, hasChunk: true },
  loaded: {},
  queries: { id: 1, body: bytes, isCurrent: true, leaderTerm: 2 },
  results: { id: 1, index: 2, count: 3 },
  response: { id: 1, response: { type: "readIndex", index: 2, term: 3 } },
  exclusion: { reason: "removed" },
  findHead: { id: 1, logId: hex16(0xcc), gaps: [{ from: 2, to: 3 }], minIndex: 4 },
};

const FROM_SERVICE: Samples<ServiceMessage> = {
  subscribe: {},
  status: { isReady: true, leasesServedAtMs: 1, appliedIndex: 2 },
  ack: { bytes: 1 },
  replies: { id: 1, body: bytes },
  request: { id: 1, term: 2, request: { type: "readIndex" } },
};

describe("the messages on the pipe of a store service", () => {
  it("have the bytes in pipe-messages.txt, and decode to the original samples", async () => {
    const directions: [string, Schema<unknown>, Record<string, object>][] = [
      ["node", nodeMessages, FROM_NODE],
      ["service", serviceMessages, FROM_SERVICE],
    ];
    const entries = directions.flatMap(([sender, schema, samples]) =>
      Object.entries(samples).map(([type, fields]) => {
        const written = encode(schema, { type, ...fields });
        expect(decode(schema, written)).toEqual({ type, ...fields });
        return `${sender} ${type}\n${Buffer.from(written).toString("hex")}\n`;
      }),
    );
    await expect(entries.join("\n")).toMatchFileSnapshot("pipe-messages.txt");
  });
});
