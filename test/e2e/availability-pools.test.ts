/** Tests that a limited certificate which takes all that it can leaves room for other clients. */

import { once } from "node:events";
import { type ClientHttp2Stream, connect as connectHttp2 } from "node:http2";
import { connect as connectTls } from "node:tls";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import type { Credentials } from "../../src/service/tls/credentials.ts";
import { waitForText } from "../support/e2e/cluster-fixture.ts";
import { Bystander } from "../support/etcd/bystander.ts";
import { GrpcClient } from "../support/etcd/grpc-client.ts";
import { SecureCluster } from "../support/etcd/secure-cluster.ts";
import { grpcMessage, resultOf } from "../support/etcd/transport-fixture.ts";
import { freePort } from "../support/sockets.ts";

const WATCH = "etcdserverpb.Watch/Watch";
const OBSERVE = "v3electionpb.Election/Observe";
const RANGE = "etcdserverpb.KV/Range";
const WAIT = { timeout: 30_000, interval: 50 };

/** Encodes the bytes as field 1 of a message, which is the key or the name in these requests. */
function firstField(content: Buffer): Buffer {
  const { length } = content;
  const size = [length | 0x80, (length >> 7) | 0x80, length >> 14];
  return Buffer.concat([Buffer.of(0x0a, ...size), content]);
}

/** Returns a function that starts calls on a new connection, and reads none of their responses. */
function connect(port: number, credentials: Credentials): (method: string) => ClientHttp2Stream {
  const options = { ...credentials, maxSessionMemory: 1_000 };
  const session = connectHttp2(`https://127.0.0.1:${port}`, options).on("error", () => {});
  onTestFinished(() => session.destroy());
  return (method) =>
    session
      .request({ ":method": "POST", ":path": `/${method}`, "content-type": "application/grpc" })
      .on("error", () => {});
}

function clientOf(port: number, credentials: Credentials): GrpcClient {
  const client = new GrpcClient(port, credentials);
  onTestFinished(() => client.close());
  return client;
}

describe("a read-only certificate", () => {
  it("cannot take the watches and lock waiters of three servers", async () => {
    const cluster = await SecureCluster.start();
    const { credentials } = await cluster.issue("monitor", "--read-only");
    const db = await cluster.issue("db", "--prefix", "/db/");
    const bystander = await Bystander.start(cluster);
    const longKey = firstField(Buffer.alloc(1_000_000, "a"));
    const streams = cluster.ports.map((port) => {
      const open = connect(port, credentials);
      const watches = open(WATCH);
      for (let count = 0; count < 33; count++) watches.write(grpcMessage(firstField(longKey)));
      const observers = Array.from({ length: 17 }, () => open(OBSERVE).end(grpcMessage(longKey)));
      return { watches, observers, refused: Promise.race(observers.map(resultOf)) };
    });
    for (const { watches, refused } of streams) {
      let text = "";
      watches.on("data", (chunk: Buffer) => (text += chunk.toString("latin1")));
      await vi.waitUntil(() => text.includes("too many requests"), WAIT);
      expect((await refused).headers["grpc-message"]).toContain("too many requests");
    }
    await bystander.expectService();
    for (const [at, port] of cluster.ports.entries()) {
      const lock = connect(port, db.credentials)("v3lockpb.Lock/Lock");
      lock.end(grpcMessage(firstField(Buffer.from(`/db/${at}`))));
      expect((await resultOf(lock)).status).toBe(0);
    }
    for (const { watches, observers } of streams)
      for (const stream of [watches, ...observers]) stream.destroy();
    await bystander.expectRecovery();
  });

  it("cannot take the memory for large requests and responses", async () => {
    const node = await SecureCluster.startOneNode();
    const { credentials } = await node.issue("monitor", "--read-only");
    const db = clientOf(node.port, (await node.issue("db", "--prefix", "/db/")).credentials);
    const [key, value] = [Buffer.from("/db/large"), Buffer.alloc(1_000_000)];
    await db.call("KV/Put", { key, value });
    const unfinished = grpcMessage(firstField(value)).subarray(0, -1);
    for (let connection = 0; connection < 3; connection++) {
      const open = connect(node.port, credentials);
      for (let count = 0; count < 100; count++) {
        open(RANGE).end(grpcMessage(firstField(key)));
        open(RANGE).write(unfinished);
      }
    }
    await waitForText(node.process, /"monitor", which holds .* bytes for large calls/);
    await waitForText(node.process, /"monitor", which holds .* bytes of requests and responses/);
    await db.call("KV/Put", { key, value });
    expect((await db.call("KV/Range", { key })).kvs[0]!.value).toHaveLength(value.length);
    expect(node.process.lines.join("\n")).not.toContain("the server's limit");
  });

  it("cannot take the connections of the etcd port or the HTTP gateway", async () => {
    const httpPort = await freePort();
    const node = await SecureCluster.startOneNode("--http", `0.0.0.0:${httpPort}`, "--http-tls");
    await node.process.waitForLine(new RegExp(`https://.*:${httpPort}`));
    const { credentials } = await node.issue("monitor", "--read-only");
    const other = await node.issue("db", "--prefix", "/db/");
    const open = async (port: number, own: Credentials) => {
      const socket = connectTls({ host: "127.0.0.1", port, ...own }).on("error", () => {});
      onTestFinished(() => void socket.destroy());
      await once(socket, "secureConnect");
      return socket;
    };
    for (const [port, unit] of [
      [node.port, "connections"],
      [httpPort, "limited connections"],
    ] as const) {
      const pattern = new RegExp(`"monitor", which holds \\d+ of at most \\d+ ${unit}`);
      const isLogged = () => node.process.lines.some((line) => pattern.test(line));
      for (let count = 0; count < 2_000 && !isLogged(); count += 10)
        for (const socket of await Promise.all(
          Array.from({ length: 10 }, () => open(port, credentials)),
        ))
          socket.write("GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n");
      expect(isLogged()).toBe(true);
      const socket = await open(port, other.credentials);
      socket.write("GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n");
      expect(String(await once(socket, "data"))).toContain("200 OK");
    }
  });
});
