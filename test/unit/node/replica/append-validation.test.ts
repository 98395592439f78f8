/** Tests which append requests the leader refuses to turn into records. */

import { describe, expect, it } from "vitest";
import { encode } from "../../../../src/base/schema.ts";
import { validateAppend } from "../../../../src/node/replica/append-validation.ts";
import { encodePayloads } from "../../../../src/formats/record.ts";
import { clearPayload, snapshotPayload } from "../../../../src/formats/store-log.ts";

const SNAPSHOT = encode(snapshotPayload, {
  revision: 1,
  attemptId: 1,
  lastIncludedIndex: 5,
  bytes: 9,
});
const CLEAR = encode(clearPayload, { revision: 2 });

function request(kind: "command" | "chunk" | "snapshot", ...entries: Uint8Array[]) {
  const position = { clientId: "c1".repeat(16), firstSequence: 1, sessionStartIndex: 1 };
  const content = { count: entries.length, payloads: encodePayloads(entries) };
  return { type: "serviceAppend", kind, ifLast: null, ...position, ...content } as const;
}

describe("validateAppend", () => {
  it.each(["command", "chunk", "snapshot"] as const)("accepts a valid %s", (kind) => {
    expect(validateAppend(request(kind, SNAPSHOT))).toBeNull();
  });

  it.each([
    ["a clear record that is disguised as a snapshot record", request("snapshot", CLEAR)],
    ["two snapshots in one record", request("snapshot", SNAPSHOT, SNAPSHOT)],
    ["an empty snapshot record", request("snapshot", new Uint8Array(0))],
    ["a command with a condition", { ...request("command", SNAPSHOT), ifLast: 0 }],
  ])("rejects %s", (_, invalid) => {
    expect(validateAppend(invalid)).not.toBeNull();
  });
});
