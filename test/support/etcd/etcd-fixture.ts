/**
 * Starts real nodes with an etcd server each, and controls the servers' processes. This file does
 * not depend on a test runner, so the campaigns and benchmarks can use it too.
 *
 *     const etcd = await startEtcdCluster(createFixture());
 *     await etcd.server(1).post("kv/put", { key: btoa("color"), value: btoa("blue") });
 *     await etcd.server(2).kill();
 */

import { readFileSync } from "node:fs";
import type { NodeId } from "../../../src/index.ts";
import { freePorts } from "../../bench/free-ports.ts";
import { childPids, isAlive } from "../../bench/process-use.ts";
import type { ProcessFixture } from "../e2e/process-fixture.ts";
import { READY_TIMEOUT_MS, type RunningProcess } from "../e2e/running-process.ts";
import { until } from "../e2e/wait.ts";

/** The time after which a request fails, for example because the server is paused. */
const REQUEST_TIMEOUT_MS = 15_000;

/** The etcd server on one port, across restarts of its process. Finding the process needs /proc. */
export class EtcdEndpoint {
  readonly host: string;
  readonly port: number;
  /** The address for gRPC clients, such as `127.0.0.1:2379`. */
  readonly address: string;
  /** The URL, such as `http://127.0.0.1:2379`. */
  readonly url: string;
  readonly #owner: () => RunningProcess;

  /** @param owner - Returns the `raft up` that supervises the server. */
  constructor(port: number, owner: () => RunningProcess, host = "127.0.0.1") {
    this.host = host;
    this.port = port;
    this.address = `${host}:${port}`;
    this.url = `http://${this.address}`;
    this.#owner = owner;
  }

  /** The `raft up` process, whose output contains the server's log. */
  get owner(): RunningProcess {
    return this.#owner();
  }

  /** The ID of the server's process, or null while there is none. */
  get pid(): number | null {
    const { pid, isRunning } = this.owner;
    return (isRunning ? childPids(pid).find(isEtcdServer) : null) ?? null;
  }

  /** Waits until the server can serve a linearizable read. */
  async ready(): Promise<void> {
    const isHealthy = () =>
      this.#fetch("/health?exclude=NOSPACE").then(
        async (response) => (await response.bytes(), response.ok),
        () => false,
      );
    const describe = () => `${this.url} is healthy after:\n${this.owner.lines.join("\n")}`;
    await until(describe, isHealthy, READY_TIMEOUT_MS);
  }

  /**
   * Calls a method of the JSON API, such as "kv/range", and returns the response.
   *
   * @throws If the call fails. The message contains the body of the response.
   */
  async post<Response>(method: string, request: object = {}): Promise<Response> {
    const body = JSON.stringify(request);
    const response = await this.#fetch(`/v3/${method}`, { method: "POST", body });
    if (!response.ok) throw new Error(`${method} failed: ${await response.text()}`);
    return (await response.json()) as Response;
  }

  /** Kills the server, and waits until it has exited. A supervising node starts a new one. */
  async kill(): Promise<void> {
    this.owner.expectCrash(/the store service was killed by SIGKILL/);
    const pid = await this.#signal("SIGKILL");
    await until("the server has exited", () => !isAlive(pid));
  }

  /** Freezes the server with SIGSTOP. Its node keeps running. */
  async pause(): Promise<void> {
    const pid = await this.#signal("SIGSTOP");
    await until("the server is paused", () => !/^State:\t[RSD]/m.test(readProc(pid, "status")));
  }

  /** Continues a paused server. Does nothing if its process has exited. */
  resume(): void {
    const { pid } = this;
    if (pid !== null) process.kill(pid, "SIGCONT");
  }

  async #signal(signal: NodeJS.Signals): Promise<number> {
    const pid = await until(`a server process for port ${this.port}`, () => this.pid);
    process.kill(pid, signal);
    return pid;
  }

  #fetch(path: string, init: RequestInit = {}): Promise<globalThis.Response> {
    // Disable keep-alive, because a pooled connection may belong to a server that was killed.
    const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
    return fetch(`${this.url}${path}`, { keepalive: false, signal, ...init });
  }
}

/** A running cluster in which every node has an etcd server. */
export interface EtcdCluster {
  /** Controls the nodes. `fixture.restart(id)` starts a node and its server on the same port. */
  readonly fixture: ProcessFixture;
  /** The servers, in the order of the node IDs. */
  readonly servers: readonly EtcdEndpoint[];
  readonly urls: readonly string[];
  /** Returns the server of one node. */
  readonly server: (id: NodeId) => EtcdEndpoint;
}

/**
 * Starts nodes 1 to `size` with `--etcd` on free ports, and waits until every server is ready.
 * `fixture.end` ends the servers too.
 *
 * @param flags - Further options of `raft up`.
 */
export async function startEtcdCluster(
  fixture: ProcessFixture,
  size = 3,
  ...flags: string[]
): Promise<EtcdCluster> {
  const servers = (await freePorts(size)).map((port, index) => {
    fixture.up(index + 1, "--size", String(size), "--etcd", String(port), ...flags);
    return new EtcdEndpoint(port, () => fixture.node(index + 1));
  });
  await fixture.ready();
  await Promise.all(servers.map((server) => server.ready()));
  const server = (id: NodeId): EtcdEndpoint => {
    const found = servers[id - 1];
    if (found === undefined) throw new Error(`there is no node ${id}`);
    return found;
  };
  return { fixture, servers, urls: servers.map(({ url }) => url), server };
}

function isEtcdServer(pid: number): boolean {
  return readProc(pid, "cmdline").includes("\0kv\0serve\0");
}

/** Returns an empty string if the process has exited. */
function readProc(pid: number, file: string): string {
  try {
    return readFileSync(`/proc/${pid}/${file}`, "utf8");
  } catch {
    return "";
  }
}
