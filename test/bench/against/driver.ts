/**
 * The client process for raft's client library, NATS and HTTP. It is separate so that its costs can
 * be measured. driver-process.ts defines its input and output. It also runs in Node.js, so it must
 * not import code that needs Bun.
 */
import { randomBytes } from "node:crypto";
import { createInterface } from "node:readline";
import type { LoadTarget } from "../../../src/bench/types.ts";
import type { RaftClient } from "../../../src/index.ts";
import { LibraryLoad, type ReadableTarget } from "../library-load.ts";
import type { DriverOptions, DriverRequest, DriverResult } from "./driver-process.ts";
import { HttpClient } from "./http-client.ts";
import { NatsClient } from "./nats-client.ts";

/** A load whose clients are connected. */
interface PreparedLoad {
  readonly run: (request: DriverRequest) => Promise<DriverResult>;
  /** Throws unless every acknowledged write took effect exactly once. */
  readonly verify: () => Promise<void>;
}

type Targets = [ReadableTarget, ...LoadTarget[]];

/** NATS occasionally does not answer a new consumer, so the verification tries another one. */
const MAX_NATS_READ_ATTEMPTS = 5;

const options = JSON.parse(process.argv[2] ?? "") as DriverOptions;
/** The connected clients of earlier loads, by their number. */
const connected = new Map<number, Targets>();
/** The number of keys that puts have created, if the store started without keys. */
let newKeys = 0;

async function connect(): Promise<ReadableTarget> {
  if ("library" in options) {
    const library = (await import(options.library)) as { RaftClient: typeof RaftClient };
    return library.RaftClient.connect();
  }
  if (options.client === "go") throw new Error("the Go client is driver.go");
  if (options.client === "nats") return new NatsClient(options);
  return options.client === "raft over HTTP"
    ? new HttpClient("raft", options, options.token)
    : new HttpClient("etcd", options);
}

async function connectAll({ clients, connections }: DriverRequest): Promise<Targets> {
  const targets = connected.get(clients) ?? [await connect()];
  while (targets.length < connections) targets.push(await connect());
  while (targets.length < clients) {
    const shared = targets[targets.length % connections]!;
    targets.push("library" in options ? (shared as RaftClient).session() : shared);
  }
  // An HTTP server would close the connections while the other systems take their turns.
  if (!(targets[0] instanceof HttpClient)) connected.set(clients, targets);
  return targets;
}

function prepareAppends(targets: Targets): PreparedLoad {
  const load = new LibraryLoad(targets, options.size);
  return {
    run: (request) => runLoad(load, request),
    async verify() {
      await verifyAppends(load, options.client === "nats" ? MAX_NATS_READ_ATTEMPTS : 1);
      for (const target of targets) if (target instanceof HttpClient) target.close();
    },
  };
}

function verifyAppends(load: LibraryLoad, attempts: number): Promise<number> {
  const verifying = load.verify();
  return attempts === 1 ? verifying : verifying.catch(() => verifyAppends(load, attempts - 1));
}

/** Returns a key in the same way as `nextKey` in driver.go. */
function nextKey(): string {
  return options.keys > 0
    ? `/key/${String(Math.floor(Math.random() * options.keys)).padStart(7, "0")}`
    : `/key/${String(Math.imul(++newKeys, 0x9e37_79b1) >>> 0).padStart(10, "0")}`;
}

/** Prepares puts or gets, which use the clients in turn. */
async function prepareStoreCalls(clients: readonly RaftClient[]): Promise<PreparedLoad> {
  const value = randomBytes(options.size);
  const client = clients[0]!;
  let calls = 0;
  const nextStore = () => clients[calls++ % clients.length]!.kv;
  const put = async () => ({ index: (await nextStore().put(nextKey(), value)).revision });
  const get = async () => {
    const key = nextKey();
    if ((await nextStore().get(key))?.valueBytes.length !== options.size)
      throw new Error(`${key} is missing or has the wrong size`);
    return { index: 1 };
  };
  let expectedRevision = (await put()).index;
  return {
    async run(request) {
      const target = { send: request.call === "put" ? put : get, log: client.log.bind(client) };
      const result = await runLoad(new LibraryLoad([target], options.size), request);
      if (request.call === "put") expectedRevision += result.operations;
      return result;
    },
    async verify() {
      const revision = (await put()).index - 1;
      if (revision !== expectedRevision)
        throw new Error(`the store has revision ${revision} instead of ${expectedRevision}`);
    },
  };
}

async function runLoad(load: LibraryLoad, request: DriverRequest): Promise<DriverResult> {
  const startedMs = performance.now();
  const { p50Us, p99Us } = await load.run(request.outstanding, request.seconds, 0);
  const seconds = (performance.now() - startedMs) / 1_000;
  return { operations: load.count, seconds, p50Ms: p50Us / 1_000, p99Ms: p99Us / 1_000 };
}

let prepared: PreparedLoad;

async function handleRequest(request: DriverRequest): Promise<DriverResult | void> {
  if (request.call === "verify") return prepared.verify();
  if (request.call !== "prepare") return prepared.run(request);
  const targets = await connectAll(request);
  prepared =
    options.client === "kv"
      ? await prepareStoreCalls(targets as unknown as RaftClient[])
      : prepareAppends(targets);
}

for await (const line of createInterface({ input: process.stdin }))
  console.log(JSON.stringify((await handleRequest(JSON.parse(line) as DriverRequest)) ?? {}));
process.exit(0);
