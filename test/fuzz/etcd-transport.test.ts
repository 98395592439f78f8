/**
 * Sends corrupt and truncated requests to the etcd transports. An uncaught exception fails the test
 * run, so these tests also check that no input can stop the process.
 */

import * as fc from "fast-check";
import { describe, expect, it, vi } from "vitest";
import { EtcdError } from "../../src/formats/kv/errors.ts";
import { GrpcReader, JsonReader } from "../../src/kv/etcd/transport/framing.ts";
import { TxnRequestSchema } from "../../src/formats/kv/proto/etcd_pb.ts";
import { grpcMessage, TransportFixture } from "../support/etcd/transport-fixture.ts";
import {
  GRPC_CONNECTION,
  GRPC_TXN,
  JSON_CONNECTION,
  JSON_TXN,
} from "../support/fuzz/etcd-requests.ts";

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
  it("gives the same messages or EtcdError, however corrupt input is split", async () => {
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
    await fc.assert(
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
    const input = fc.oneof(mutationsOf(GRPC_CONNECTION), mutationsOf(JSON_CONNECTION));
    const ending = fc.constantFrom("end", "destroy", "resetAndDestroy");
    await fc.assert(
      fc.property(input, fc.nat(6), ending, async (bytes, iterations, close) => {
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
