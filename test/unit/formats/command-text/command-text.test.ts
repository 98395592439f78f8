/** Tests the text that `raft log --all` and the web page show for commands. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { printable } from "../../../../src/base/text.ts";
import { formatEntryLine } from "../../../../src/cli/output/entries.ts";
import { formatCommand, formatCommandLabel } from "../../../../src/formats/command-text/command.ts";
import { encodeCommand, type StoreCommand } from "../../../../src/formats/kv/commands.ts";
import type {
  Compare,
  PutRequest,
  RangeRequest,
  TxnRequest,
} from "../../../../src/formats/kv/messages.ts";
import { MAX_LABEL_BYTES } from "../../../../src/formats/trace/events.ts";

const range = (key: string, end = "") => ({
  key: Buffer.from(key),
  rangeEnd: Buffer.from(end),
  prevKv: false,
});

// The encoder treats a field that these requests omit as not set.
const put = (key: string, value: string, rest: Partial<PutRequest> = {}) => ({
  type: "put" as const,
  request: { key: Buffer.from(key), value: Buffer.from(value), ...rest } as PutRequest,
});
const remove = (key: string, end = ""): StoreCommand => ({
  type: "deleteRange",
  request: range(key, end),
});
const txn = (parts: Partial<TxnRequest>) => ({
  type: "txn" as const,
  request: { compare: [], success: [], failure: [], ...parts },
});
const where = (fields: Partial<Compare>) => ({ ...range("a"), ...fields }) as Compare;
const PUT = { requestPut: put("a", "1").request };
const GET = { requestRange: range("a") as Partial<RangeRequest> as RangeRequest };

const STORE_COMMANDS: [string, StoreCommand][] = [
  ["put color = blue", put("color", "blue")],
  [
    "revoke lease 7 if it has no keys",
    { type: "revoke", id: 7n, caller: { name: "", prefixes: [] } },
  ],
  ["put a = 1", txn({ success: [PUT] })],
  ['put "a = b" = ""', put("a = b", "")],
  ["put é = \\x1b[2J\\n\\u202e", put("é", "\x1b[2J\n\u202e")],
  ["put a = k\\x00\\xff", put("a", "", { value: Uint8Array.of(0x6b, 0, 0xff) })],
  [`put a = ${"€".repeat(66)}… with lease 7`, put("a", "€".repeat(1_000), { lease: 7n })],
  ["put a keeping its value", put("a", "", { ignoreValue: true })],
  ["put a = 1 keeping its lease", put("a", "1", { ignoreLease: true })],
  ["delete a", remove("a")],
  ["delete prefix app/", remove("app/", "app0")],
  ["delete keys from a before c", remove("a", "c")],
  ["delete keys from a", remove("a", "\0")],
  ["delete all keys", remove("\0", "\0")],
  [
    "put a = 1 if revision(a) = 4",
    txn({ compare: [where({ target: 2, modRevision: 4 })], success: [PUT] }),
  ],
  [
    "if revision(a) = 4 then put a = 1 else get a",
    txn({ compare: [where({ target: 2, modRevision: 4 })], success: [PUT], failure: [GET] }),
  ],
  [
    'if version(a) > 0 and value(a) != "" then do nothing',
    txn({ compare: [where({ result: 1 }), where({ target: 3, result: 3 })] }),
  ],
  [
    "transaction: delete b; (put a = 1)",
    txn({
      success: [
        { requestDeleteRange: range("b") },
        { requestTxn: txn({ success: [PUT] }).request },
      ],
    }),
  ],
  ["transaction of 1805 bytes", txn({ success: Array.from({ length: 300 }, () => PUT) })],
  ["compact the history before revision 9", { type: "compact", revision: 9 }],
  ["grant a lease for 10s", { type: "grant", id: 0n, ttl: 10 }],
  ["grant lease 7 for 5s without a grace period", { type: "grant", id: 7n, ttl: 5, noGrace: true }],
  ["renew lease 7", { type: "renew", id: 7n }],
  ["revoke lease 7", { type: "revoke", id: 7n }],
  ["expire lease 7 unless renewed after index 5", { type: "expire", id: 7n, renewalIndex: 5 }],
  [
    "lease checkpoint: add 900ms unless renewed after index 5",
    { type: "checkpoint", sinceIndex: 5, elapsedMs: 900, availableAtMs: 0 },
  ],
];

describe("formatCommand", () => {
  it.each(STORE_COMMANDS)("shows the store's command: %s", (text, command) => {
    const bytes = encodeCommand(command);
    const entry = { index: 7, term: 1, timeMs: 0, kind: "command", bytes } as const;
    expect(formatEntryLine(entry)).toBe(`7  (${text})`);
  });

  it("returns null for a truncated, overlong or unknown command", () => {
    for (const bytes of [[1, 1, 9], [5, 1, 1], [63]])
      expect(formatCommand(Uint8Array.from(bytes))).toBeNull();
  });
});

describe("formatCommandLabel", () => {
  it("says so if a command is unreadable", () => {
    expect(formatCommandLabel(encodeCommand(put("color", "blue")))).toBe("put color = blue");
    expect(formatCommandLabel(Uint8Array.of(1))).toBe("unreadable command");
  });

  it("returns one short and printable line for a corrupted command", async () => {
    const commands = STORE_COMMANDS.map(([, each]) => each);
    const edits = fc.array(fc.tuple(fc.nat(36), fc.nat(255)));
    const property = fc.property(fc.constantFrom(...commands), edits, (command, changes) => {
      const payload = encodeCommand(command);
      for (const [at, byte] of changes) payload[at] = byte;
      const text = formatCommandLabel(payload);
      return text.length <= MAX_LABEL_BYTES && text === printable(text) && text.isWellFormed();
    });
    await fc.assert(property, { numRuns: 2_000 });
  });
});
