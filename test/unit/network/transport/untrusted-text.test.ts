/**
 * Tests that a remote process cannot send terminal control sequences to a user. The test injects
 * them into every string field of every message.
 */

import { unpack } from "msgpackr/unpack";
import { describe, expect, it } from "vitest";
import { pack, type MsgpackValue } from "../../../../src/base/msgpack.ts";
import { decode } from "../../../../src/base/schema.ts";
import {
  type Beacon,
  decodeDiscovery,
  encodeBeacon,
} from "../../../../src/network/discovery/beacon.ts";
import { peerInfoSchema } from "../../../../src/formats/hello.ts";
import {
  decodeRequest,
  decodeResponse,
  encodeRequest,
  encodeResponse,
} from "../../../../src/formats/request-codec.ts";
import { decodeBody, encodeFrame } from "../../../../src/network/transport/codec.ts";
import { FuzzRandom } from "../../../support/fuzz/bytes.ts";
import {
  beacons,
  frames,
  REPORT,
  requests,
  responses,
  randomHello,
} from "../../../support/fuzz/sample-frames.ts";
import { peerInfoOf } from "../../../support/transport/sample-hellos.ts";
/**
 * A string that attacks a terminal. It has a sequence that writes to the clipboard, a newline, a
 * one-character control sequence introducer, and a right-to-left override.
 */

/**
 * Writes into the clipboard, begins a line, does the first in one character, turns the text round.
 */
const MALICIOUS_TEXT = "\u001b]52;c;\u0007\n\u009b\u202e";
const ESCAPED_TEXT = "\\x1b]52;c;\\x07\\n\\u009b\\u202e";

/**
 * Returns one copy of `value` for each string in it, with that string replaced by `MALICIOUS_TEXT`.
 */
function injectMaliciousText(value: unknown): unknown[] {
  if (typeof value === "string") return [MALICIOUS_TEXT];
  if (value instanceof Uint8Array || typeof value !== "object" || value === null) return [];
  const copies = Object.entries(value).map(([name, child]) =>
    injectMaliciousText(child).map((bad) =>
      Array.isArray(value) ? value.with(Number(name), bad) : { ...value, [name]: bad },
    ),
  );
  return copies.flat();
}

/** Returns every string in `value`, at any depth, as a pair of field name and string. */
function stringsIn(value: unknown, name = ""): [string, string][] {
  if (typeof value === "string") return [[name, value]];
  if (value instanceof Uint8Array || typeof value !== "object" || value === null) return [];
  return Object.entries(value).flatMap(([key, child]) => stringsIn(child, key));
}

const wireOf = (bytes: Uint8Array): MsgpackValue => unpack(bytes);
const peerInfo = peerInfoOf({ ...randomHello(new FuzzRandom(1), 4), dataDir: "/d" });
/** The sample report with the JSON keys that it has on the wire. */
const reportJson: unknown = JSON.parse(
  new TextDecoder().decode(unpack(encodeResponse({ type: "status", report: REPORT }))[1]),
);
const packed = (message: unknown): Uint8Array => Uint8Array.from(pack(message as MsgpackValue));

describe("decoding of untrusted strings", () => {
  it.each<[string, readonly unknown[], (message: unknown) => unknown, readonly string[]]>([
    [
      "a request",
      requests.map((request) => wireOf(encodeRequest(request))),
      (message) => decodeRequest(packed(message)),
      ["by"],
    ],
    [
      "the caller of a request",
      frames.filter(({ type }) => type === "request").map(encodeFrame),
      (message) => decodeBody(packed([1, null, message])),
      ["userHost"],
    ],
    [
      "a response",
      responses.map((response) => wireOf(encodeResponse(response))),
      (message) => decodeResponse(packed(message)),
      ["text"],
    ],
    [
      "a status report",
      [reportJson],
      (message) => decodeResponse(packed([3, new TextEncoder().encode(JSON.stringify(message))])),
      ["cluster", "dataDir", "dataPath", "executable", "text", "type", "userHost", "version"],
    ],
    [
      "a node's description in a handshake",
      [peerInfoSchema.write(peerInfo)],
      (message) => decode(peerInfoSchema, packed(message)),
      ["userHost", "version"],
    ],
    [
      "a shutdown frame",
      [encodeFrame({ type: "shutdown", reason: "stopped" })],
      (message) => decodeBody(packed([1, null, message])),
      ["reason"],
    ],
    [
      "a discovery announcement",
      beacons.map(({ state: _state, ...rest }) => rest),
      (message) =>
        decodeDiscovery(encodeBeacon({ ...(message as Beacon), state: { type: "nonMember" } })),
      ["userHost"],
    ],
  ])(
    "escapes or rejects control characters in every string field (message: %s)",
    (subject, samples, decode, expected) => {
      const escapedFields = new Set<string>();
      const messages = samples.flatMap(injectMaliciousText);
      for (const message of messages) {
        const decoded = decode(message);
        if (typeof decoded === "string") continue;
        for (const [name, received] of stringsIn(decoded)) {
          // The text of a warning in a status report may contain newlines.
          const isWarning = subject === "a status report" && name === "text";
          const text = isWarning ? received.replaceAll("\n", "\\n") : received;
          expect(text).not.toMatch(/[\p{Cc}\u202e]/u);
          if (text === ESCAPED_TEXT) escapedFields.add(name);
        }
      }
      expect([...escapedFields].toSorted()).toEqual(expected);
    },
  );
});
