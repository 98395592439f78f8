/**
 * Runs random calls of the Lock and Election services on one system, and records the outcomes. A
 * model of the queue decides only when to wait for a response, and never what is expected.
 */
import { seededRandom } from "../../../../src/base/random.ts";
import { pick } from "../../../../src/teaching/simulator/random-streams.ts";
import { until } from "../../e2e/wait.ts";
import { type Endpoint, type Message, type Outcome, toMessage } from "./endpoint.ts";
import { bytes, call, type CallMethod, type Encoding } from "./steps.ts";

const NAME = bytes("q");
const CONTENDERS = { key: bytes("q/"), range_end: bytes("q0") };
const LEASES = ["1", "255", "-5", "9223372036854775807"];
const UNKNOWN_LEASE = "77";

/** A call of Lock or Campaign whose key is in the queue. */
interface Contender {
  readonly leader: { name: Buffer; key: Buffer; rev: string; lease: string };
  readonly outcome: Promise<Outcome | null>;
  readonly abort: AbortController;
}

/** One run on one system. Two systems at the same revision must produce the same transcript. */
export class ContentionRun {
  readonly #endpoint: Endpoint;
  readonly #transcript: Message[] = [];
  readonly #queue: Contender[] = [];
  #encoding: Encoding = "grpc";

  constructor(endpoint: Endpoint) {
    this.#endpoint = endpoint;
  }

  /** Performs the steps of a seed on a store without leases, and returns the transcript. */
  async run(seed: number, steps: number): Promise<Message[]> {
    const random = seededRandom(seed);
    for (const ID of LEASES) await this.#call("Lease/LeaseGrant", { ID, TTL: 600 });
    for (const method of [
      "Lock/Unlock",
      "Election/Proclaim",
      "Election/Resign",
      "Election/Leader",
    ] as const)
      await this.#call(method, {});
    const observer = this.#endpoint.grpc.stream("Election/Observe");
    observer.end({ name: NAME });
    let observedRevision: string | undefined;
    for (let step = 0; step < steps; step++) {
      this.#encoding = pick(random, ["grpc", "json", "camelCaseJson"] as const);
      const method = pick(random, ["Lock/Lock", "Election/Campaign"] as const);
      const request = {
        name: NAME,
        ...(method !== "Lock/Lock" && { value: bytes(String(step >> 2)) }),
      };
      const lease = pick(random, [
        ...LEASES,
        this.#queue[0]?.leader.lease ?? UNKNOWN_LEASE,
        UNKNOWN_LEASE,
      ]);
      const position = this.#queue.findIndex(({ leader }) => leader.lease === lease);
      if (lease === UNKNOWN_LEASE) await this.#call(method, { ...request, lease });
      else if (position < 0) await this.#join(method, { ...request, lease });
      else if (position > 0) await this.#cancel(position);
      else await pick(random, this.#actionsOfHolder(method, { ...request, lease }))();
      await this.#call("Election/Leader", { name: NAME });
      const [first] = await this.#contenders();
      if (first === undefined || first.mod_revision === observedRevision) continue;
      observedRevision = first.mod_revision;
      this.#transcript.push({ observed: toMessage(await observer.next()) });
    }
    observer.cancel();
    while (this.#queue.length > 1) await this.#cancel(1);
    return this.#transcript;
  }

  #actionsOfHolder(method: CallMethod, request: object): (() => Promise<void>)[] {
    const { leader } = this.#queue[0]!;
    const outdated = { ...leader, rev: "1" };
    return [
      () => this.#call(method, request),
      () => this.#call("Election/Proclaim", { leader, value: bytes("new") }),
      () => this.#call("Election/Proclaim", { leader: outdated, value: bytes("stale") }),
      () => this.#call("Election/Resign", { leader: outdated }),
      () => this.#release("Election/Resign", { leader }),
      () => this.#release("Lock/Unlock", { key: leader.key }),
      async () => {
        await this.#release("Lease/LeaseRevoke", { ID: leader.lease });
        await this.#call("Lease/LeaseGrant", { ID: leader.lease, TTL: 600 });
      },
    ];
  }

  async #join(method: CallMethod, request: { lease: string }): Promise<void> {
    const abort = new AbortController();
    const step = call(method, request, this.#encoding);
    const outcome = this.#endpoint.call(step, abort.signal).catch(() => null);
    const { key, create_revision: rev } = (await this.#contenders(this.#queue.length + 1)).at(-1)!;
    this.#queue.push({ leader: { name: NAME, key, rev, lease: request.lease }, outcome, abort });
    if (this.#queue.length === 1) this.#transcript.push({ acquired: await outcome });
  }

  async #cancel(position: number): Promise<void> {
    const [{ abort, outcome }] = this.#queue.splice(position, 1) as [Contender];
    abort.abort();
    const remaining = toMessage(await this.#contenders(this.#queue.length));
    this.#transcript.push({ canceled: await outcome, remaining });
  }

  async #release(method: CallMethod, request: object): Promise<void> {
    await this.#call(method, request);
    this.#queue.shift();
    if (this.#queue[0]) this.#transcript.push({ inherited: await this.#queue[0].outcome });
  }

  async #call(method: CallMethod, request: object): Promise<void> {
    const outcome = await this.#endpoint.call(call(method, request, this.#encoding));
    this.#transcript.push({ [method]: outcome });
  }

  /** Waits until the queue has `count` keys, and returns them in its order. */
  #contenders(count = this.#queue.length) {
    return until(`the queue has ${count} keys`, async () => {
      const { kvs } = await this.#endpoint.grpc.call("KV/Range", CONTENDERS);
      kvs.sort((a, b) => Number(a.create_revision) - Number(b.create_revision));
      return kvs.length === count ? kvs : null;
    });
  }
}
