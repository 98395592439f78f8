/** Tests that the store keeps serving while one client sends requests that are slow to decode. */

import { connect } from "node:tls";
import { gzipSync } from "node:zlib";
import { describe, it, onTestFinished } from "vitest";
import type { Credentials } from "../../src/service/tls/credentials.ts";
import { Bystander } from "../support/etcd/bystander.ts";
import { SecureCluster } from "../support/etcd/secure-cluster.ts";
import {
  fromHex,
  grpcHeadersFrame,
  grpcMessage,
  HTTP2_PREFACE,
  http2Frame,
  httpPost,
} from "../support/etcd/transport-fixture.ts";

const FRAME = { data: 0, headers: 1 };
const FLAG = { endStream: 1, endHeaders: 4 };
/** The header `grpc-encoding: gzip`, without header compression. */
const GZIP_HEADER = Buffer.from("\0\x0dgrpc-encoding\x04gzip");

/** Returns the header block of a gRPC call. */
function headersOf(method: string): Buffer {
  return grpcHeadersFrame(1, method).subarray(9);
}

/** Returns a connection's bytes for watch streams, each of which repeats one compressed request. */
function compressedWatches(streams: number, request: Buffer): Buffer {
  const headers = Buffer.concat([headersOf("Watch/Watch"), GZIP_HEADER]);
  const data = Buffer.concat(Array(10).fill(grpcMessage(gzipSync(request), 1)));
  const frames = Array.from({ length: streams }, (_, at) => [
    http2Frame(FRAME.headers, FLAG.endHeaders, 2 * at + 1, headers),
    http2Frame(FRAME.data, 0, 2 * at + 1, data),
  ]);
  return Buffer.concat([HTTP2_PREFACE, ...frames.flat()]);
}

/** Returns a connection's bytes for calls without a request. */
function emptyCalls(count: number): Buffer {
  const headers = headersOf("KV/Range");
  const frames = Array.from({ length: count }, (_, at) =>
    http2Frame(FRAME.headers, FLAG.endHeaders | FLAG.endStream, 2 * at + 1, headers),
  );
  return Buffer.concat([HTTP2_PREFACE, ...frames]);
}

/** Sends `bytes` on one connection after the other. Returns the function that stops it. */
function flood(port: number, credentials: Credentials, bytes: Buffer | string): () => void {
  let isStopped = false;
  const open = () => {
    const opened = connect({ host: "127.0.0.1", port, ...credentials }, () => opened.write(bytes));
    return opened
      .on("error", () => {})
      .on("close", () => setTimeout(() => isStopped || (socket = open()), 100))
      .resume();
  };
  let socket = open();
  const stop = (): void => {
    isStopped = true;
    socket.destroy();
  };
  onTestFinished(stop);
  return stop;
}

describe("a read-only certificate", () => {
  it("does not stall other clients with requests that are slow to decode", async () => {
    const cluster = await SecureCluster.start();
    const { credentials } = await cluster.issue("monitor", "--prefix", "/shop/", "--read-only");
    // Both requests create a watch, and end with a field of 1,400,000 bytes.
    const filters = Buffer.concat([fromHex("0a c4b955 2a c0b955"), Buffer.alloc(1_400_000)]);
    const deniedKey = Buffer.concat([fromHex("0a c4b955 0a c0b955"), Buffer.alloc(1_400_000)]);
    const attacks = [
      compressedWatches(100, filters),
      ...Array<Buffer>(5).fill(compressedWatches(100, deniedKey)),
      emptyCalls(100_000),
      httpPost("/v3/watch", '{"create_request":{}}'.repeat(200_000)),
      httpPost("/v3/watch", `{"create_request":{"filters":[${"0,".repeat(1_000_000)}0]}}`),
    ];
    const bystander = await Bystander.start(cluster);
    const stops = cluster.ports.flatMap((port) =>
      attacks.map((bytes) => flood(port, credentials, bytes)),
    );
    await bystander.expectService();
    for (const stop of stops) stop();
    await bystander.expectRecovery();
  });
});
