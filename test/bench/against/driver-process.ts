/**
 * Starts and controls a client process, which runs driver.ts or driver.go. Both take their
 * `DriverOptions` as an argument, read one `DriverRequest` per line from standard input, and print
 * one `DriverResult` for each, all in JSON.
 */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { bundleClient } from "../../../build/package.ts";
import type { Address } from "../../../src/base/hosts.ts";
import { RunningProcess } from "../../support/e2e/running-process.ts";
import { buildGoProgram } from "../../support/etcd/go-build.ts";
import type { ScenarioContext } from "../scenario.ts";
import type { Load, Setup } from "./plan.ts";

/**
 * The client to use. raft's own clients are imported from the file `library`, and find their
 * cluster through the environment. They run in Bun, or in Node.js if `inNode` is true. The Go
 * client spreads its connections over `endpoints`, and its keys start with `prefix`, by default
 * "/key/".
 */
export type DriverOptions = Setup &
  (
    | { readonly client: "log" | "kv"; readonly library: string; readonly inNode?: boolean }
    | { readonly client: "go"; readonly endpoints: readonly string[]; readonly prefix?: string }
    | (Address & { readonly client: "nats" | "etcd over HTTP" })
    | (Address & { readonly client: "raft over HTTP"; readonly token: string })
  );

/** A long operation, which driver.go repeats for the duration of a load. */
export type LongCall = "list" | "pages" | "resume" | "snapshot";

/** One step of a client process. */
export interface DriverRequest extends Omit<Load, "call"> {
  /**
   * The step. "prepare" precedes each load of puts or gets, and "verify" follows it, so that
   * neither is measured. Only driver.go supports "update", and "fill", which creates the keys and
   * the watchers.
   */
  readonly call: Load["call"] | LongCall | "update" | "prepare" | "verify" | "fill";
  /** The time after which a load starts no further operation. */
  readonly seconds: number;
}

/** The result of a load. The results of the other steps have no meaning. */
export interface DriverResult {
  readonly operations: number;
  /** The time from the first request to the last response. */
  readonly seconds: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** The client library of this checkout. */
export const LIBRARY = join(import.meta.dirname, "../../../src/index.ts");

const DRIVER = join(import.meta.dirname, "driver.ts");
const NODE_DIRECTORY = join(import.meta.dirname, "../../../build/out/bench-node");
const NODE_DRIVER = join(NODE_DIRECTORY, "driver.js");
/** The same library as the npm package has it. `buildNodeDriver` creates this file. */
export const PACKAGED_LIBRARY = join(NODE_DIRECTORY, "index.mjs");

const GO_DRIVER = join(import.meta.dirname, "../../../build/out/bench-driver");
/** The time that a step may take in addition to its `seconds`. */
const TIMEOUT_MARGIN_MS = 60_000;
const FILL_REQUEST: DriverRequest = {
  call: "fill",
  outstanding: 24,
  clients: 1,
  connections: 1,
  seconds: 600,
};

/** Compiles driver.go. It must be called before a Go client is started. */
export function buildGoDriver(): Promise<void> {
  return buildGoProgram(join(import.meta.dirname, "driver.go"), GO_DRIVER);
}

/** Bundles driver.ts and the library. It must be called before a client is started in Node.js. */
export async function buildNodeDriver(): Promise<void> {
  await bundleClient(NODE_DIRECTORY);
  await Bun.build({ entrypoints: [DRIVER], outdir: NODE_DIRECTORY, target: "node" });
}

function commandOf(options: DriverOptions): readonly [string, ...string[]] {
  if (options.client === "go") return [GO_DRIVER];
  const inNode = "library" in options && options.inNode === true;
  return inNode ? ["node", NODE_DRIVER] : [process.execPath, DRIVER];
}

/** Formats an address as an endpoint of the Go client. */
export function toEndpoint({ host, port }: Address): string {
  return `${host}:${port}`;
}

/** A client process. It handles one request at a time, and is killed when the run ends. */
export class DriverProcess extends RunningProcess {
  /** The lines of output. `waitForLine` would poll, and take CPU time from the measurement. */
  readonly #results: AsyncIterator<string>;

  private constructor(child: ChildProcessWithoutNullStreams) {
    super(child);
    this.#results = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    child.stdin.on("error", () => {
      // `request` reports that the process has exited.
    });
  }

  /**
   * Starts a client process. A Go client also fills the store and starts the watchers.
   *
   * @param wrapper - The command that runs the client on another host than the clients' own.
   */
  static async start(
    { defer, signal }: ScenarioContext,
    options: DriverOptions,
    env = process.env,
    wrapper: readonly string[] = [],
  ): Promise<DriverProcess> {
    signal.throwIfAborted();
    const [program = "", ...args] = [...wrapper, ...commandOf(options)];
    const driver = new DriverProcess(spawn(program, [...args, JSON.stringify(options)], { env }));
    defer(() => driver.kill());
    if (options.client === "go" && options.keys > 0) await driver.request(FILL_REQUEST);
    return driver;
  }

  /**
   * Runs one step.
   *
   * @throws If an operation or the verification fails, or if the step times out.
   */
  async request(request: DriverRequest): Promise<DriverResult> {
    this.write(`${JSON.stringify(request)}\n`);
    const timer = setTimeout(() => void this.kill(), 1_000 * request.seconds + TIMEOUT_MARGIN_MS);
    const line = await this.#results.next();
    clearTimeout(timer);
    if (line.done !== true) return JSON.parse(line.value) as DriverResult;
    const outcome = (await this.exited).signal === "SIGKILL" ? "timed out" : "failed";
    throw new Error(`${request.call} ${outcome}:\n${this.stderrLines.slice(-20).join("\n")}`);
  }
}
