/** Starts HTTP gateways and sends requests to them, for the end-to-end tests. */

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { onTestFinished } from "vitest";
import { freePorts } from "../../bench/free-ports.ts";
import { childPids } from "../../bench/process-use.ts";
import { type RunningProcess, until, type ProcessFixture } from "./cluster-fixture.ts";

/** An HTTP client for the gateway or proxy on one port of this machine. */
export class GatewayClient {
  readonly port: number;

  constructor(port: number) {
    this.port = port;
  }

  /** Returns a client for an unused port, on which the caller then starts a gateway. */
  static async onFreePort(): Promise<GatewayClient> {
    const [port = 0] = await freePorts(1);
    return new GatewayClient(port);
  }

  /** Sends a request on a new connection. */
  fetch(path: string, init: RequestInit = {}): Promise<Response> {
    // Disable keep-alive, because a pooled connection may belong to a gateway that was killed.
    return fetch(`http://127.0.0.1:${this.port}${path}`, { keepalive: false, ...init });
  }

  /** Returns the status of a GET request, or 0 if there was no response. */
  status(path: string, headers: Record<string, string> = {}): Promise<number> {
    return this.fetch(path, { headers }).then(
      async (response) => (await response.bytes(), response.status),
      () => 0,
    );
  }

  /** Appends `body` and returns the status with the fields of the response. */
  async post(body: string | Uint8Array<ArrayBuffer>, headers: Record<string, string> = {}) {
    const response = await this.fetch("/log", { method: "POST", body, headers });
    const fields = (await response.json()) as { index: number; detail?: string };
    return { ...fields, status: response.status };
  }

  /** Waits until `/readyz` responds with status 200. */
  async ready(): Promise<void> {
    await until("the gateway is ready", async () => (await this.status("/readyz")) === 200);
  }

  /** Sends raw bytes on a connection that is closed when the test ends. */
  open(request: string | Uint8Array): Socket {
    const socket = connect(this.port, "127.0.0.1").on("error", () => undefined);
    socket.write(request);
    onTestFinished(() => void socket.destroy());
    return socket;
  }

  /** Sends a raw request and returns everything that arrives until the server closes. */
  async exchange(request: string | Uint8Array): Promise<string> {
    const stream = recordStream(this.open(request));
    await until(
      () => `the server closes the connection after ${stream.text}`,
      () => stream.isClosed,
    );
    return stream.text;
  }

  /** Starts to follow the log. HTTP/1.0 keeps chunk headers out of the text. */
  follow(from: number) {
    return recordStream(
      this.open(`GET /log?follow=1&from=${from} HTTP/1.0\r\nHost: localhost\r\n\r\n`),
    );
  }
}

function recordStream(socket: Socket) {
  const stream = {
    text: "",
    isClosed: false,
    waitFor: (text: string) =>
      until(
        () => `${text} arrives after ${stream.text.slice(-1_000)}`,
        () => stream.text.includes(text),
      ),
  };
  socket.on("data", (chunk: Buffer) => void (stream.text += chunk.toString()));
  socket.on("close", () => void (stream.isClosed = true));
  return stream;
}

/** Starts a one-node cluster with `--http`, and waits until the node reports that it is ready. */
export async function startWithGateway(fixture: ProcessFixture, ...flags: string[]) {
  const api = await GatewayClient.onFreePort();
  const node = fixture.up(1, "--size", "1", "--http", String(api.port), ...flags);
  await node.ready();
  return { api, node };
}

/** Starts `raft http`, and waits until it is ready. */
export async function startGateway(fixture: ProcessFixture, ...flags: string[]) {
  const api = await GatewayClient.onFreePort();
  const gateway = fixture.start(["http", String(api.port), ...flags]);
  await api.ready();
  return { api, gateway };
}

/** Returns the process ID of the gateway that `node` has started. Needs /proc. */
export function gatewayPid(node: RunningProcess): number {
  const [pid] = childPids(node.pid);
  if (pid === undefined) throw new Error(`process ${node.pid} has no gateway process`);
  return pid;
}

/** Listens on a free TCP port, as another program would, until `release` or the end of the test. */
export async function occupyPort(): Promise<{ port: number; release: () => void }> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const release = (): void => void server.close();
  onTestFinished(release);
  return { port: (server.address() as AddressInfo).port, release };
}
