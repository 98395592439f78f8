/** Tests which append requests the leader refuses to turn into records. */

import { describe, expect, it } from "vitest";
import { encode } from "../../../../src/base/schema.ts";
import { encodeValue } from "../../../../src/client/state-machine/plain-data.ts";
import { encodeCommand } from "../../../../src/protocol/kv/commands.ts";
import { MAX_TXN_OPERATIONS } from "../../../../src/protocol/kv/limits.ts";
import {
  mayMisuseReservedName,
  upgradesStoreTooEarly,
  validateAppend,
} from "../../../../src/node/replica/append-validation.ts";
import { FIRST_FORMAT } from "../../../../src/protocol/format.ts";
import { encodePayloads } from "../../../../src/protocol/record.ts";
import {
  encodePrefixed,
  STATE_MACHINES_FORMAT,
  stateMachineChange,
  VERSIONS_FORMAT,
} from "../../../../src/protocol/state-machines.ts";

const SNAPSHOT = encode(stateMachineChange, {
  type: "snapshot",
  version: 1,
  id: 2,
  attemptId: 1,
  lastIncludedIndex: 5,
  bytes: 9,
});
const DELETE = encode(stateMachineChange, { type: "delete", id: 2 });

function request(kind: "command" | "chunk" | "snapshot", ...entries: Uint8Array[]) {
  const position = { clientId: "c1".repeat(16), firstSequence: 1, sessionStartIndex: 1 };
  const content = { count: entries.length, payloads: encodePayloads(entries) };
  return { type: "stateMachineAppend", kind, ifLast: null, ...position, ...content } as const;
}

describe("validateAppend", () => {
  it.each(["command", "chunk", "snapshot"] as const)(
    "accepts a %s only in the new format",
    (kind) => {
      expect(validateAppend(request(kind, SNAPSHOT), STATE_MACHINES_FORMAT)).toBeNull();
      expect(validateAppend(request(kind, SNAPSHOT), FIRST_FORMAT)).not.toBeNull();
    },
  );

  it.each([
    ["a deletion that is disguised as a snapshot record", request("snapshot", DELETE)],
    ["two snapshots in one record", request("snapshot", SNAPSHOT, SNAPSHOT)],
    ["an empty snapshot record", request("snapshot", new Uint8Array(0))],
    ["a command with a condition", { ...request("command", SNAPSHOT), ifLast: 0 }],
  ])("rejects %s", (_, invalid) => {
    expect(validateAppend(invalid, STATE_MACHINES_FORMAT)).not.toBeNull();
  });
});

describe("mayMisuseReservedName, for a payload of release 1.1.0", () => {
  const rows = [{ name: "etcd", id: 2, snapshot: null, version: 1 }];
  const summary = { format: VERSIONS_FORMAT, stateMachines: { rows, lastDeleteIndex: 0 } };
  const isRefused = (value: unknown, kind: "command" | "chunk" = "command") => {
    const prefix = { id: 2, senderId: 1, version: 0, counter: 0 };
    return mayMisuseReservedName(
      request(kind, encodePrefixed(prefix, encodeValue("command", value))),
      summary,
    );
  };
  /** Encodes a transaction in which each list has `length` items with all integers set. */
  const txn = (length: number, key = Uint8Array.of(1)) => {
    const condition = {
      ...{ key, rangeEnd: key, result: 1, target: 1, version: 1 },
      ...{ createRevision: 1, modRevision: 1, value: key, lease: 1n },
    };
    const requestRange = {
      ...{ key, rangeEnd: key, limit: 1, revision: 1, sortOrder: 1, sortTarget: 1 },
      ...{ serializable: true, keysOnly: true, countOnly: true },
      ...{ minModRevision: 1, maxModRevision: 1, minCreateRevision: 1, maxCreateRevision: 1 },
    };
    const compare = Array.from({ length }, () => condition);
    const success = Array.from({ length }, () => ({ requestRange }));
    return encodeCommand({ type: "txn", request: { compare, success, failure: success } });
  };

  it.each([
    ["a renewal", encodeCommand({ type: "renew", id: 7n })],
    ["a cluster ID", encodeCommand({ type: "setClusterId", clusterId: "c1".repeat(16) })],
    ["the longest transaction", txn(MAX_TXN_OPERATIONS)],
    ["large keys", txn(1, new Uint8Array(70_000))],
  ])("accepts a server's command with %s, but not as a chunk", (_, command) => {
    expect([isRefused(command), isRefused(command, "chunk")]).toEqual([false, true]);
  });

  it.each([
    ["an object", { type: "put" }],
    ["a Buffer", Buffer.from(txn(1))],
    ["another typed array", Int8Array.of(5, 1)],
    ["text", new TextEncoder().encode("put a b")],
    ["a command with an extra byte", Uint8Array.of(...txn(1), 0)],
    ["a Protocol Buffers message", Uint8Array.of(0x0a, 2, 0x68, 0x69)],
    ["a transaction that would take long to decode", txn(1_000)],
  ])("refuses %s", (_, value) => {
    expect(isRefused(value)).toBe(true);
  });
});

describe("upgradesStoreTooEarly", () => {
  it.each([
    ["the store before the format upgrade", 2, STATE_MACHINES_FORMAT, true],
    ["the store after the format upgrade", 2, VERSIONS_FORMAT, false],
    ["another state machine", 3, STATE_MACHINES_FORMAT, false],
  ])("judges a new command for %s", (_, id, format, expected) => {
    const rows = [{ name: "etcd", id: 2, snapshot: null, version: 1 }];
    const summary = { format, stateMachines: { rows, lastDeleteIndex: 0 } };
    const entries = [
      encodeCommand({ type: "renew", id: 7n }),
      encodeCommand({ type: "upgrade" }),
    ].map((command, counter) =>
      encodePrefixed({ id, senderId: 1, version: 1, counter }, encodeValue("command", command)),
    );
    expect(upgradesStoreTooEarly(request("command", entries[0]!), summary)).toBe(false);
    expect(upgradesStoreTooEarly(request("command", ...entries), summary)).toBe(expected);
  });
});
