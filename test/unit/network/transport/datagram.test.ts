/**
 * Tests the datagram format against the documented test vectors, and the header checks that precede
 * decryption.
 */

import { readFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { encodeCommand } from "../../../../src/formats/kv/commands.ts";
import { NO_BYTES } from "../../../../src/formats/kv/keys.ts";
import type { StoreReply } from "../../../../src/formats/kv/queries.ts";
import { encodeQueries, encodeReplies } from "../../../../src/formats/kv/query-codec.ts";
import { encodePayloads, encodeRecord, RECORD_KIND } from "../../../../src/formats/record.ts";
import { encodeRequest, encodeResponse } from "../../../../src/formats/request-codec.ts";
import { encodeQuery } from "../../../../src/network/discovery/beacon.ts";
import {
  deriveSessionKeys,
  keyPairFrom,
  sharedSecret,
} from "../../../../src/network/transport/crypto.ts";
import {
  WIRE_VERSION,
  MESSAGE_TYPE,
  readHeader,
  encryptDatagram,
  writeInitiationCleartext,
  writeCookieMessage,
} from "../../../../src/network/transport/datagram.ts";
import { splitMessage } from "../../../../src/network/transport/fragments.ts";
import { parseKeyFile } from "../../../../src/network/transport/key-file.ts";
import { readDocument } from "../../../support/guides.ts";

const filled = (byte: number, length = 32): Uint8Array => new Uint8Array(length).fill(byte);
const body = new TextEncoder().encode("hello");
const parsed = parseKeyFile(`raft key 1\ncluster test\nsecret ${"01".repeat(32)}\n`);
if (!parsed.ok || parsed.key.node === null) throw new Error("no key");
const { client, staticPublicKey, node } = parsed.key;
const [initiator, responder] = [keyPairFrom(filled(2)), keyPairFrom(filled(3))];
const cookie = filled(4, 16);
const initiatorIndex = 0x0a0b0c0d;
const cleartext = writeInitiationCleartext(initiatorIndex, initiator.publicKey);
const shared = [
  sharedSecret(initiator, responder.publicKey)!,
  sharedSecret(initiator, staticPublicKey)!,
];
const [initiatorKey, responderKey] = deriveSessionKeys(client, shared, [
  responder.publicKey,
  cookie,
  cleartext,
]);
const header = { type: MESSAGE_TYPE.data, sessionIndex: 0x04040404, counter: 2 };
const dataMessage = encryptDatagram(initiatorKey, header, body);
const fragments = splitMessage(
  encryptDatagram(initiatorKey, { ...header, counter: 3 }, Buffer.concat([body, body, body])),
  36,
);

describe("test vectors in the protocol documents", () => {
  const documented = (name: string, file = "WIRE.md"): string => {
    const page = readFileSync(
      new URL(`../../../../src/network/transport/${file}`, import.meta.url),
      "utf8",
    );
    const vectors = page.slice(page.indexOf("## Test vectors"));
    const line =
      vectors.split("\n").find((candidate) => candidate.trim().startsWith(`${name}  `)) ?? "";
    return line
      .slice(line.indexOf(name) + name.length)
      .replace("(48 zeros)", "0".repeat(96))
      .replaceAll(" ", "");
  };

  it.each([
    ["client_key", client],
    ["node_key", node.key],
    ["S", staticPublicKey],
    ["E_i", initiator.publicKey],
    ["E_r", responder.publicKey],
    ["cookie request", writeCookieMessage(client, MESSAGE_TYPE.cookieRequest, initiatorIndex, [])],
    [
      "cookie reply",
      writeCookieMessage(client, MESSAGE_TYPE.cookieReply, initiatorIndex, [
        responder.publicKey,
        cookie,
      ]),
    ],
    ["k_i", initiatorKey.export()],
    ["k_r", responderKey.export()],
    [
      "initiation",
      encryptDatagram(
        initiatorKey,
        { ...header, type: MESSAGE_TYPE.initiation, counter: 1 },
        body,
        {
          cleartext,
          cookie,
          roleKey: client,
        },
      ),
    ],
    [
      "response",
      encryptDatagram(
        responderKey,
        { type: MESSAGE_TYPE.response, sessionIndex: initiatorIndex, counter: 7 },
        body,
      ),
    ],
    ["data", dataMessage],
    ["fragment 0", fragments.bytes.subarray(0, fragments.datagramBytes)],
    ["fragment 1", fragments.bytes.subarray(fragments.datagramBytes)],
    [
      "query",
      encodeQuery(
        { senderId: "06".repeat(16), interface: "0.0.0.0", method: "unicast", beacon: null },
        (length) => filled(7, length),
      ),
    ],
  ])("match the bytes that the code computes (WIRE.md: '%s')", (name, bytes) => {
    expect(bytes.toHex()).toBe(documented(name));
  });

  it("include every type of datagram", () => {
    const vectors = readDocument("src/network/transport/WIRE.md").split("## Test vectors")[1]!;
    const types = [...vectors.matchAll(/ 7246..(..)/g)].map(([, type]) =>
      Number.parseInt(type!, 16),
    );
    expect(new Set(types)).toEqual(new Set(Object.values(MESSAGE_TYPE)));
  });

  const clientId = "05".repeat(16);
  const payloads = encodePayloads([body]);
  const timeMs = 1_700_000_000_000;
  const record = { firstIndex: 2, term: 1, kind: RECORD_KIND.client, timeMs } as const;
  const entry = { clientId, firstSequence: 1 };
  const append = { ...entry, count: 1, sessionStartIndex: 0, ifLast: null };
  const appended = {
    index: 2,
    count: 1,
    term: 1,
    timeMs,
    duplicate: false,
    persistedOn: [1, 2],
    commitIndex: 2,
  };
  const pair = { key: new TextEncoder().encode("k"), value: body, lease: 0n };
  const put = encodeCommand({
    type: "put",
    request: { ...pair, prevKv: false, ignoreValue: false, ignoreLease: false },
  });
  const get = encodeQueries([
    { type: "range", key: pair.key, rangeEnd: NO_BYTES, revision: 0, limit: 1, keysOnly: false },
  ]);
  const version = { ...pair, createRevision: 2, modRevision: 2, version: 1 };
  const encodeReply = (reply: StoreReply) => encodeReplies([reply], () => reply)!;
  it.each([
    ["append", encodeRequest({ type: "append", ...append, payloads })],
    ["appended", encodeResponse({ type: "appended", ...appended })],
    ["put", encodeRequest({ type: "storeAppend", ...append, payloads: encodePayloads([put]) })],
    [
      "put applied",
      encodeResponse({
        type: "applied",
        ...appended,
        results: encodeReply({
          type: "result",
          revision: 2,
          succeeded: true,
          operations: [],
          kvs: [],
        }),
      }),
    ],
    ["get", encodeRequest({ type: "store", waitMs: 0, body: get, consistency: "linearizable" })],
    [
      "get reply",
      encodeResponse({
        type: "store",
        body: encodeReply({ type: "range", revision: 2, count: 1, kvs: [version] }),
      }),
    ],
    [
      "read",
      encodeRequest({
        type: "read",
        from: 2,
        maxBytes: 1_000,
        consistency: "linearizable",
        waitMs: 0,
      }),
    ],
    [
      "records",
      encodeResponse({
        type: "records",
        bytes: encodeRecord({ ...record, ...entry }, payloads, 0),
        firstIndex: 2,
        lastIndex: 2,
        prevChecksum: 0,
        commitIndex: 2,
        staleMs: 0,
        cleanedBefore: 0,
      }),
    ],
  ])("match the messages that the code encodes (CLIENT.md: '%s')", (name, bytes) => {
    expect(bytes.toHex()).toBe(documented(name, "CLIENT.md"));
  });
});

describe("readHeader", () => {
  it.each([
    ["too short", (d: Uint8Array) => d.slice(0, 31)],
    ["wrong magic number", (d: Uint8Array) => d.with(0, 0)],
    ["wrong version", (d: Uint8Array) => d.with(2, WIRE_VERSION + 1)],
    ["unknown message type", (d: Uint8Array) => d.with(3, 9)],
    ["counter out of range", (d: Uint8Array) => d.with(8, 255)],
    ["wrong length", (d: Uint8Array) => d.with(3, MESSAGE_TYPE.cookieRequest)],
    [
      "too short",
      (d: Uint8Array) => Buffer.concat([d.with(3, MESSAGE_TYPE.initiation), Buffer.alloc(46)]),
    ],
  ])("rejects a malformed datagram before decrypting it (reason: '%s')", (reason, tamper) => {
    expect(readHeader(tamper(dataMessage))).toBe(reason);
  });
});
