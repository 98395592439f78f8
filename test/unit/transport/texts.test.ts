/**
 * Tests that a remote process cannot send terminal control sequences to a user. The test injects
 * them into every string field of every message.
 */

import { unpack } from "msgpackr/unpack";
import { describe, expect, it } from "vitest";
import { pack, type MsgpackValue } from "../../../src/base/msgpack.ts";
import { decode } from "../../../src/base/schema.ts";
import { type Beacon, decodeDiscovery, encodeBeacon } from "../../../src/discovery/beacon.ts";
import { peerInfoSchema } from "../../../src/protocol/hello.ts";
import {
  decodeRequest,
  decodeResponse,
  encodeRequest,
  encodeResponse,
} from "../../../src/protocol/request-codec.ts";
import { decodeBody, encodeFrame } from "../../../src/transport/codec.ts";
import { FuzzRandom } from "../../support/fuzz/bytes.ts";
import {
  beacons,
  REPORT,
  requests,
  responses,
  randomHello,
} from "../../support/fuzz/sample-frames.ts";
import { peerInfoOf } from "../../support/transport/sample-hellos.ts";
/**
 * A string that attacks a terminal. It has a sequence that writes to the clipboard, a newline, a
 * one-character control sequence introducer, and a right-to-left override.
 */

/** Writes into the clipboard, begins a line, does the first in one character, turns the text
 *  round. */
const EVIL = "\u001b]52;c;\u0007\n\u009b\u202e";
const HARMLESS = "\\x1b]52;c;\\x07\\n\\u009b\\u202e";

/**
 * Returns one copy of `value` for each string in it, with that string replaced by `MALICIOUS_TEXT`.
 */
function spoilt(value: unknown): unknown[] {
  if (typeof value === "string") return [EVIL];
  if (value instanceof Uint8Array || typeof value !== "object" || value === null) return [];
  const copies = Object.entries(value).map(([name, part]) =>
    spoilt(part).map((bad) =>
      Array.isArray(value) ? value.with(Number(name), bad) : { ...value, [name]: bad },
    ),
  );
  return copies.flat();
}

/** Returns every string in `value`, at any depth, as a pair of field name and string. */
function textsIn(value: unknown, name = ""): [string, string][] {
  if (typeof value === "string") return [[name, value]];
  if (value instanceof Uint8Array || typeof value !== "object" || value === null) return [];
  return Object.entries(value).flatMap(([key, part]) => textsIn(part, key));
}

const wireOf = (bytes: Uint8Array): MsgpackValue => unpack(bytes);
const introduced = peerInfoOf({ ...randomHello(new FuzzRandom(1), 4), dataDir: "/d" });
/** The sample report with the JSON keys that it has on the wire. */
const reportJson: unknown = JSON.parse(
  new TextDecoder().decode(unpack(encodeResponse({ type: "status", report: REPORT }))[1]),
);
const packed = (spoil: unknown): Uint8Array => Uint8Array.from(pack(spoil as MsgpackValue));

describe("decoding of untrusted strings", () => {
  it.each<[string, readonly unknown[], (spoil: unknown) => unknown, readonly string[]]>([
    [
      "a request",
      requests.map((request) => wireOf(encodeRequest(request))),
      (spoil) => decodeRequest(packed(spoil)),
      ["by", "userHost"],
    ],
    [
      "a response",
      responses.map((response) => wireOf(encodeResponse(response))),
      (spoil) => decodeResponse(packed(spoil)),
      ["text"],
    ],
    [
      "a status report",
      [reportJson],
      (spoil) => decodeResponse(packed([3, new TextEncoder().encode(JSON.stringify(spoil))])),
      ["0", "cluster", "dataDir", "executable", "userHost", "version"],
    ],
    [
      "a hello",
      [peerInfoSchema.write(introduced)],
      (spoil) => decode(peerInfoSchema, packed(spoil)),
      ["userHost", "version"],
    ],
    [
      "a shutdown frame",
      [encodeFrame({ type: "shutdown", reason: "stopped" })],
      (spoil) => decodeBody(packed([1, null, spoil])),
      ["reason"],
    ],
    [
      "a beacon",
      beacons.map(({ state: _state, ...rest }) => rest),
      (spoil) =>
        decodeDiscovery(encodeBeacon({ ...(spoil as Beacon), state: { type: "nonMember" } })),
      ["userHost"],
    ],
  ])(
    "escapes or rejects control characters in every string field of %s",
    (_, samples, decode, expected) => {
      const shown = new Set<string>();
      const spoils = samples.flatMap(spoilt);
      for (const spoil of spoils) {
        const decoded = decode(spoil);
        if (typeof decoded === "string") continue;
        for (const [name, said] of textsIn(decoded)) {
          // The field "0" is the first element of a status report's `warnings`, which may contain
          // newlines.
          const text = name === "0" ? said.replaceAll("\n", "\\n") : said;
          expect(text).not.toMatch(/[\p{Cc}\u202e]/u);
          if (text === HARMLESS) shown.add(name);
        }
      }
      expect([...shown].toSorted()).toEqual(expected);
    },
  );
});
