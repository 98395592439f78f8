/**
 * Sends corrupt and truncated requests to the etcd transports. An uncaught exception fails the test
 * run, so these tests also check that no input can stop the process.
 */

import * as fc from "fast-check";
import { describe, expect, it, vi } from "vitest";
import { EtcdError } from "../../src/protocol/kv/errors.ts";
import { encodeGrpcMessage, GrpcReader, JsonReader } from "../../src/kv/etcd/transport/framing.ts";
import { encodeJson } from "../../src/kv/etcd/transport/codecs.ts";
import { TxnRequestSchema } from "../../src/protocol/kv/proto/etcd_pb.ts";
import {
  grpcHeadersFrame,
  grpcMessage,
  HTTP2_PREFACE,
  http2Frame,
  httpPost,
  TransportFixture,
} from "../support/etcd/transport-fixture.ts";

const key = Buffer.from("key");
const TXN = {
  compare: [{ key, target: 4, lease: -(2n ** 62n) }],
  success: [{ requestTxn: { failure: [{ requestRange: { key, limit: 300, keysOnly: true } }] } }],
  failure: [{ requestPut: { key, value: key } }],
} as never;
const GRPC_TXN = encodeGrpcMessage(TxnRequestSchema, TXN);
const JSON_TXN = JSON.stringify(encodeJson(TxnRequestSchema, TXN));

/** Generates copies of `bytes` with up to three changed bytes, of which some are also truncated. */
function mutationsOf(bytes: Uint8Array): fc.Arbitrary<Buffer> {
  const position = fc.noBias(fc.nat(bytes.length - 1));
  const changes = fc.array(fc.tuple(position, fc.nat(255)), { maxLength: 3 });
  return fc.tuple(changes, fc.option(position, { freq: 2 })).map(([changed, length]) => {
    const copy = Buffer.from(bytes);
    for (const [at, byte] of changed) copy[at] = byte;
    return copy.subarray(0, length ?? copy.length);
  });
}

describe.each([
  ["GrpcReader", () => new GrpcReader(true), GRPC_TXN],
  ["JsonReader", () => new JsonReader(), Buffer.from(JSON_TXN)],
])("%s", (_, createReader, request) => {
  it("gives the same messages or EtcdError, however corrupt input is split", () => {
    const readAll = (bytes: Buffer, chunkBytes: number): unknown[] => {
      const reader = createReader();
      const results: unknown[] = [];
      try {
        for (let at = 0; at < bytes.length; at += chunkBytes) {
          reader.push(bytes.subarray(at, at + chunkBytes));
          for (let message; (message = reader.read(TxnRequestSchema)) !== null;)
            results.push(message);
        }
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
        results.push(error.status);
      }
      return results;
    };
    const input = mutationsOf(Buffer.concat([request, request]));
    fc.assert(
      fc.property(input, fc.integer({ min: 1, max: 40 }), (bytes, chunkBytes) => {
        expect(readAll(bytes, chunkBytes)).toEqual(readAll(bytes, bytes.length));
      }),
      { numRuns: 1_000 },
    );
  });
});

describe("the etcd listener", () => {
  it("releases every call, whatever a client sends and whenever it disconnects", async () => {
    // If calls were leaked, this low limit would reject the last one.
    const fixture = await TransportFixture.start({ maxCalls: 20 });
    const large = { kvs: [{ value: new Uint8Array(200_000) }] };
    fixture.api.respond = () => new Promise((resolve) => setImmediate(resolve, large));
    fixture.api.onStream = (handler) => {
      handler.handleRequest = () => void handler.stream.send({ created: true });
    };
    const grpc = Buffer.concat([
      HTTP2_PREFACE,
      ...[grpcHeadersFrame(1, "KV/Txn"), http2Frame(0, 1, 1, GRPC_TXN)],
      ...[grpcHeadersFrame(3, "Watch/Watch"), http2Frame(0, 0, 3, grpcMessage("0a00"))],
      ...[grpcHeadersFrame(5, "KV/Range"), http2Frame(0, 1, 5, grpcMessage())],
      ...[grpcHeadersFrame(7, "Auth/UserAdd"), http2Frame(3, 0, 1, Buffer.of(0, 0, 0, 8))],
    ]);
    const json = Buffer.from(
      `GET /readyz?verbose HTTP/1.0\r\nConnection: keep-alive\r\n\r\n${httpPost("/v3/kv/txn", JSON_TXN)}` +
        httpPost("/v3/kv/range", "{}") +
        "POST /v3/watch HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n",
    );
    const input = fc.oneof(mutationsOf(grpc), mutationsOf(json));
    const ending = fc.constantFrom("end", "destroy", "resetAndDestroy");
    await fc.assert(
      fc.asyncProperty(input, fc.nat(6), ending, async (bytes, iterations, close) => {
        const { socket } = await fixture.connect(bytes);
        for (let count = 0; count < iterations; count++) await new Promise(setImmediate);
        if (!socket.destroyed) socket[close]();
      }),
      { numRuns: 400, endOnFailure: true },
    );
    expect(fixture.api.calls.length).toBeGreaterThan(10);
    await vi.waitUntil(() => fixture.api.streams.every(({ closes }) => closes === 1), 20_000);
    const calls = Array.from({ length: 20 }, () => fixture.callGrpc("KV/Put", grpcMessage()));
    expect((await Promise.all(calls)).map(({ status }) => status)).toEqual(Array(20).fill(0));
    expect(fixture.internalErrors).toEqual([]);
  });

  it("rejects 50,000 nested transactions in JSON", async () => {
    const fixture = await TransportFixture.start();
    const nested = `${'{"success":[{"request_txn":'.repeat(50_000)}{}${"}]}".repeat(50_000)}`;
    // A long number makes the parser use a reviver, which is recursive.
    for (const body of [nested, nested.replace("{", '{"a":1234567890123456789,')])
      expect((await fixture.post("/v3/kv/txn", body)).status).toBe(400);
    expect(fixture.internalErrors).toEqual([]);
  });
});
