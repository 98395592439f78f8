/** Tests the encoding of requests and responses, including malformed input and status reports. */

import { describe, expect, it } from "vitest";
import { pack } from "../../../src/base/msgpack.ts";
import { decode, type Schema } from "../../../src/base/schema.ts";
import { toJsonValue } from "../../../src/base/schema.ts";
import {
  decodeRequest,
  decodeResponse,
  encodeRequest,
  encodeResponse,
} from "../../../src/formats/request-codec.ts";
import { nodeReport } from "../../../src/formats/status-report.ts";
import { requests as requestSchema } from "../../../src/formats/requests.ts";
import { responses as responseSchema } from "../../../src/formats/responses.ts";
import { FuzzRandom, mutate } from "../../support/fuzz/bytes.ts";
import { REPORT, requests, responses } from "../../support/fuzz/sample-frames.ts";

/** The sample report with the keys that it has on the wire. */
const REPORT_JSON = toJsonValue(nodeReport, REPORT) as object;

/** Decodes a status response whose JSON content is `report`. */
function readReport(report: object): ReturnType<typeof decodeResponse> {
  const json = new TextEncoder().encode(JSON.stringify(report));
  return decodeResponse(Uint8Array.from(pack([3, json])));
}

describe("request and response codec", () => {
  const hostile: readonly (readonly [string, Parameters<typeof pack>[0]])[] = [
    ["a sequence number of 0", [0, new Uint8Array(16), 0, 1, 0, null, new Uint8Array(7)]],
    ["a count of 0", [0, new Uint8Array(16), 1, 0, 0, null, new Uint8Array(7)]],
    ["too many entries", [0, new Uint8Array(16), 1, 16_385, 0, null, new Uint8Array(7)]],
    ["an incarnation of 5 bytes", [7, 1, [0, 1, new Uint8Array(5)]]],
    ["a promotion with an incarnation", [7, 1, [1, 1, new Uint8Array(16)]]],
  ];
  it.each(hostile)("rejects a request with an invalid field: %s", (_, fields) => {
    expect(typeof decodeRequest(Uint8Array.from(pack(fields)))).toBe("string");
  });

  it("returns payloads as views of the input buffer, without copying", () => {
    const encoded = encodeRequest(requests[0]!);
    const decoded = decodeRequest(encoded);
    if (typeof decoded === "string" || decoded.type !== "append") throw new Error("not an append");
    expect(decoded.payloads.buffer).toBe(encoded.buffer);
  });

  it("rejects a status report that lacks a required field or has a field of the wrong type", () => {
    const optionalKeys = ["health", "awaitedSuccessor", "lastClientIndex", "storeState"];
    for (const name of Object.keys(REPORT_JSON)) {
      const missing = optionalKeys.includes(name) ? [] : [undefined];
      for (const wrong of [...missing, {}, "x".repeat(5_000)]) {
        const read = readReport({ ...REPORT_JSON, [name]: wrong });
        expect(typeof read, `${name} ${typeof wrong}`).toBe("string");
      }
    }
  });

  it("preserves line breaks in the warnings of a status report, but escapes control characters", () => {
    const withWarning = (text: string) => ({
      ...REPORT,
      warnings: [{ type: "two clusters", text }],
    });
    const sent = withWarning("two clusters:\n  one\u001b[2J\n  other");
    const received = withWarning("two clusters:\n  one\\x1b[2J\n  other");
    const response = { type: "status", report: sent } as const;
    expect(decodeResponse(encodeResponse(response))).toEqual({ type: "status", report: received });
  });

  it("ignores unknown fields in a status report", () => {
    expect(readReport({ ...REPORT_JSON, invented: 1 })).toEqual({ type: "status", report: REPORT });
  });
});

describe("the handwritten decoders", () => {
  it.each<[string, Uint8Array, (bytes: Uint8Array) => unknown, Schema<unknown>]>([
    ["an append", encodeRequest(requests[0]!), decodeRequest, requestSchema],
    ["its response", encodeResponse(responses[0]!), decodeResponse, responseSchema],
  ])("agree with the schema on mutated or truncated input: %s", (_, original, decoder, schema) => {
    const random = new FuzzRandom(1);
    let validCount = 0;
    for (let round = 0; round < 3_000; round++) {
      const bytes = original.slice(0, original.length - random.pick([0, 0, 0, 1, 2]));
      if (round > 0) mutate(random, bytes, 0, Math.min(60, bytes.length));
      const value = decoder(bytes);
      expect(value).toEqual(decode(schema, bytes));
      if (typeof value !== "string") validCount++;
    }
    expect(validCount).toBeGreaterThan(100);
  });
});
