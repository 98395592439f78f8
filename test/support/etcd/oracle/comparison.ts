/**
 * Runs histories on a real etcd and on our servers, and compares every response. Both start empty
 * and receive the same writes, so even their revisions must be equal.
 */
import type * as rpc from "etcd3";
import { until } from "../../e2e/wait.ts";
import { casesOf } from "./coverage.ts";
import { PermittedDifferences } from "./differences.ts";
import { Endpoint, type Message, type Outcome } from "./endpoint.ts";
import { format, Mismatch } from "./mismatch.ts";
import { bytes, call, type CallStep, type History, SHORT_LEASE_ID, type Step } from "./steps.ts";
import { WatchComparison } from "./watch-comparison.ts";

/** The time after which the search for a shorter failing history stops. */
const SHRINK_TIMEOUT_MS = 30_000;

/** The methods that change nothing, so that consecutive calls can be in flight together. */
const READ_METHODS = ["KV/Range", "Lease/LeaseTimeToLive", "Lease/LeaseLeases"];

const ALL_KEYS = { key: bytes("\0"), range_end: bytes("\0") };

/** A history that has failed. */
interface Failure {
  /** The steps that were started. */
  readonly steps: readonly Step[];
  readonly error: Error;
}

/** A real etcd and the servers of one of our clusters. */
export class Comparison {
  /** The number of compared requests. */
  requests = 0;
  /** How often each case has occurred, by the names in `coverage.ts`. */
  readonly coverage = new Map<string, number>();
  readonly etcd: Endpoint;
  readonly #servers: readonly Endpoint[];
  readonly #differences: PermittedDifferences;
  /** The server that receives the calls. It has applied every write so far. */
  #server: Endpoint;
  readonly #store = { revision: 1, compactRevision: 0 };
  #histories = 0;

  constructor(etcd: { port: number; version: string }, ourPorts: readonly number[]) {
    this.etcd = new Endpoint(etcd.port);
    this.#servers = ourPorts.map((port) => new Endpoint(port));
    this.#server = this.#servers[0]!;
    this.#differences = new PermittedDifferences(etcd.version);
  }

  /** One of our servers. */
  get ours(): Endpoint {
    return this.#server;
  }

  /**
   * Empties both stores, and runs a history on them.
   *
   * @param name - The name of the history for the error, which says how to run it again.
   * @throws If the systems differ. The message has the shortest failing history that was found.
   */
  async check(name: string, history: History): Promise<void> {
    const failure = await this.#run(history);
    if (failure === null) return;
    const { steps, error } = await this.#shrink(history, failure);
    const lines = steps.map((step) => `  ${format(step)}`).join("\n");
    throw new Error(`${name} fails after these steps:\n${lines}\n${error.message}`);
  }

  /** Closes the connections. */
  close(): void {
    for (const { grpc } of [this.etcd, ...this.#servers]) grpc.close();
  }

  /** Removes ever smaller parts of a history, as long as the rest still fails. */
  async #shrink(history: History, failure: Failure): Promise<Failure> {
    const deadlineMs = performance.now() + SHRINK_TIMEOUT_MS;
    let shortest = history.slice(0, failure.steps.length);
    for (let size = shortest.length >> 1; size >= 1; size >>= 1) {
      for (let start = 0; start < shortest.length && performance.now() < deadlineMs;) {
        const candidate = shortest.toSpliced(start, size);
        const result = await this.#run(candidate);
        if (result?.error instanceof Mismatch && result.steps.length > 0)
          [shortest, failure] = [candidate.slice(0, result.steps.length), result];
        else start += size;
      }
    }
    return failure;
  }

  async #run(history: History): Promise<Failure | null> {
    const steps: Step[] = [];
    const watchServer = this.#servers[this.#histories % this.#servers.length]!;
    const watches = new WatchComparison({
      etcd: this.etcd.grpc,
      ours: watchServer.grpc,
      differences: this.#differences,
      cover: (name) => this.#cover(name),
    });
    try {
      await this.#reset(watches);
      const reads: CallStep[] = [];
      const sendReads = () => Promise.all(reads.splice(0).map((read) => this.#call(read)));
      for (const createStep of history) {
        const step = createStep(this.#store);
        const isRead = step.kind === "call" && READ_METHODS.includes(step.method);
        if (isRead) reads.push(step);
        else await sendReads();
        steps.push(step);
        if (step.kind === "watch") await this.#switchTo(watchServer);
        if (!isRead) await this.#perform(step, watches);
      }
      await sendReads();
      await watches.settle(this.#store);
      await this.#call(call("KV/Range", ALL_KEYS));
      return null;
    } catch (error) {
      return { steps, error: error as Error };
    } finally {
      watches.close();
    }
  }

  /** Leaves both stores without keys, leases and history, and at the same revision. */
  async #reset(watches: WatchComparison): Promise<void> {
    // The first history runs on stores that have never been compacted.
    if (this.#histories++ === 0) return watches.start();
    const clients = [this.etcd.grpc, this.#server.grpc];
    const deleteAll = async (client: Endpoint["grpc"]) => {
      for (const { ID } of (await client.call("Lease/LeaseLeases", {})).leases)
        await client.call("Lease/LeaseRevoke", { ID }).catch(() => {});
      return Number((await client.call("KV/DeleteRange", ALL_KEYS)).header.revision);
    };
    // The revisions differ only after a failure.
    const revisions = await Promise.all(clients.map(deleteAll));
    const revision = Math.max(...revisions) + 1;
    for (const [i, client] of clients.entries())
      for (let n = revisions[i]!; n < revision; n++)
        await client.call("KV/Put", { key: bytes("c") });
    await watches.start();
    await this.#call(call("KV/DeleteRange", ALL_KEYS));
    await this.#call(call("KV/Put", { key: bytes("c") }));
    await this.#call(call("KV/Compact", { revision: this.#store.revision }));
  }

  async #perform(step: Step, watches: WatchComparison): Promise<void> {
    switch (step.kind) {
      case "call":
        if (step.method === "KV/Compact") await watches.settle(this.#store);
        return step.method === "Lease/LeaseGrant" ? this.#grant(step) : this.#call(step);
      case "watch":
        this.requests++;
        return watches.send(step.request, this.#store);
      case "jsonWatch":
        return this.#watchJson(step.request);
      case "expiry":
        return this.#waitForExpiry(step.id);
      case "switchServer":
        return this.#switchTo(this.#servers[step.server]!);
    }
  }

  async #call(step: CallStep): Promise<void> {
    this.#compare(step, ...(await Promise.all([this.etcd.call(step), this.#server.call(step)])));
  }

  #compare(step: CallStep, expected: Outcome, actual: Outcome): void {
    this.requests++;
    for (const name of casesOf(step, expected)) this.#cover(name);
    const { header } = expected.body;
    if (header) this.#store.revision = Math.max(this.#store.revision, Number(header.revision));
    if (header && step.method === "KV/Compact")
      this.#store.compactRevision = Number((step.request as rpc.ICompactionRequest).revision);
    if (!this.#differences.areEquivalent(expected, actual))
      throw new Mismatch(`the response to ${format(step)}`, expected, actual);
  }

  async #grant(step: CallStep): Promise<void> {
    const request = step.request as rpc.ILeaseGrantRequest;
    if (request.ID === "0") {
      // See the difference `chosenLeaseId`. etcd is asked for the ID that our server has chosen.
      const actual = await this.#server.call(step);
      const ID: string = actual.body["ID"] ?? "0";
      if (BigInt(ID) > 0n) this.#cover("LeaseGrant: chosen ID");
      const expected = await this.etcd.call({ ...step, request: { ...request, ID } });
      return this.#compare(step, expected, actual);
    }
    await this.#call(step);
    if (request.ID !== SHORT_LEASE_ID) return;
    // The results are not compared, because the lease may have expired already.
    const revoke = call("Lease/LeaseRevoke", { ID: SHORT_LEASE_ID });
    await Promise.all([this.etcd.call(revoke), this.#server.call(revoke)]);
  }

  async #watchJson(request: rpc.IWatchCreateRequest): Promise<void> {
    const streams = [this.etcd, this.#server].map((endpoint) => endpoint.watchJson(request));
    const compareNextLine = async () => {
      const [expected, actual] = await Promise.all(streams.map((stream) => stream.next()));
      if (!this.#differences.areEquivalent(expected, actual))
        throw new Mismatch("a line of the JSON watch", expected, actual);
    };
    try {
      this.requests++;
      await compareNextLine();
      await this.#call(call("KV/Put", { key: request.key, value: bytes("watched") }));
      await compareNextLine();
      await this.#call(call("KV/DeleteRange", { key: request.key }));
      await compareNextLine();
      this.#cover("Watch: JSON");
    } finally {
      await Promise.all(streams.map((stream) => stream.return()));
    }
  }

  async #waitForExpiry(id: string): Promise<void> {
    for (const endpoint of [this.etcd, this.#server]) {
      await until(`lease ${id} expires`, async () => {
        const { body } = await endpoint.call(call("Lease/LeaseLeases", {}));
        return !body["leases"].some((lease: Message) => lease["ID"] === id);
      });
    }
    await this.#call(call("KV/Range", ALL_KEYS));
  }

  /** Selects a server. A linearizable read makes it catch up, because watches may be stale. */
  async #switchTo(server: Endpoint): Promise<void> {
    if (server === this.#server) return;
    this.#server = server;
    await this.#call(call("KV/Range", { ...ALL_KEYS, keys_only: true }));
  }

  #cover(name: string): void {
    this.coverage.set(name, (this.coverage.get(name) ?? 0) + 1);
  }
}
