/**
 * The native client of the `kv` campaign. It forwards each call to kv-native-program.ts, because
 * only a process inside a network namespace can reach the nodes.
 */
import { type ChildProcessByStdio, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { fileURLToPath } from "node:url";
import { type CampaignClient, LeaseMissing, NotApplied, Outage } from "./kv-client.ts";

const PROGRAM = fileURLToPath(new URL("kv-native-program.ts", import.meta.url));
const ERROR_CLASSES = {
  outage: Outage,
  "not applied": NotApplied,
  "lease missing": LeaseMissing,
  unexpected: Error,
};

/** One line of the program's input. */
export interface ProgramCall {
  readonly id: number;
  readonly method: keyof CampaignClient;
  readonly args: readonly unknown[];
}

/** One line of the program's output. A watch prints "message" lines until it ends. */
export interface ProgramReply {
  readonly id: number;
  readonly type: "result" | "message" | keyof typeof ERROR_CLASSES;
  readonly value: unknown;
}

type WatchListener = Parameters<CampaignClient["watch"]>[2];

/** A `RaftClient` in another process. */
export class NativeCampaignClient implements CampaignClient {
  readonly #child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #exited: Promise<void>;
  readonly #handlers = new Map<number, (reply: ProgramReply) => void>();
  #nextId = 1;

  /** @param wrapper - The command that runs a program on the simulated machine. */
  constructor(wrapper: readonly string[], env: Record<string, string>) {
    const [command, ...args] = [...wrapper, process.execPath, PROGRAM];
    this.#child = spawn(command, args, { env, stdio: ["pipe", "pipe", "inherit"] });
    this.#exited = new Promise((resolve) => this.#child.once("close", () => resolve()));
    // A failed write means that the program has exited, which each call reports.
    this.#child.stdin.on("error", () => {});
    createInterface(this.#child.stdout).on("line", (line) => {
      const reply = JSON.parse(line) as ProgramReply;
      this.#handlers.get(reply.id)?.(reply);
    });
  }

  readonly send: CampaignClient["send"] = (...args) => this.#call("send", args);
  readonly grant: CampaignClient["grant"] = (...args) => this.#call("grant", args);
  readonly renew: CampaignClient["renew"] = (...args) => this.#call("renew", args);
  readonly watch: CampaignClient["watch"] = (prefix, fromRevision, onMessage, signal) =>
    new Promise((resolve, reject) => {
      signal.addEventListener("abort", () => resolve());
      this.#call("watch", [prefix, fromRevision], (message) => {
        if (!signal.aborted) onMessage(message);
      }).catch(reject);
    });

  /** Ends the program. */
  close(): void {
    this.#child.kill("SIGKILL");
  }

  #call<Result>(
    method: ProgramCall["method"],
    args: readonly unknown[],
    onMessage?: WatchListener,
  ): Promise<Result> {
    const id = this.#nextId++;
    this.#child.stdin.write(`${JSON.stringify({ id, method, args } satisfies ProgramCall)}\n`);
    return new Promise<Result>((resolve, reject) => {
      void this.#exited.then(() => reject(new Error("the native client has exited")));
      this.#handlers.set(id, ({ type, value }) => {
        if (type === "message") onMessage?.(value as Parameters<WatchListener>[0]);
        else if (type === "result") resolve(value as Result);
        else reject(new ERROR_CLASSES[type](String(value)));
      });
    }).finally(() => this.#handlers.delete(id));
  }
}
