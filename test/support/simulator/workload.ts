/** SimClients at work: programs with the production client in them send, repeat, read, give up,
 *  crash and come back, and write down what they did and what they were told. */

import type { Random } from "../../../src/base/random.ts";
import type { LogIndex, NodeId } from "../../../src/base/types.ts";
import type { RaftClient } from "../../../src/client/client.ts";
import { RaftError, type RaftErrorCode } from "../../../src/client/errors.ts";
import type { LogEntry, AppendResult } from "../../../src/client/types.ts";
import { between, pick } from "../../../src/sim/random-streams.ts";
import type { Cluster, SimClient } from "./cluster.ts";
import { payloadHash } from "./durable-state.ts";
import {
  type Operation,
  type Outcome,
  ReadDigest,
  type ReadOperation,
  type SendOperation,
} from "./history.ts";
import { ln } from "./ln.ts";

/** How often one request is sent again after an unknown outcome. */
const REPEATS_MAX = 3;
/** Names of a user's own are remembered among so many sessions; where fewer are remembered nobody
 *  uses them, and a name is not used again once this many sessions may have begun. A call that uses
 *  one again is short, for others begin meanwhile. */
const NAMED_SESSIONS_MIN = 64;
const NAMED_SESSIONS_USED = 24;
const NAMED_AGAIN_ELECTIONS = 2;

/** From one look whether two nodes lead to the next, election timeouts. */
const DOUBT_ELECTIONS = 0.1;
/** Of the looks that find no two of them: how many end in a question to the one that leads. */
const QUESTIONS_SHARE = 0.03;

/** The client's own session, or another one of it. */
type Writer = Pick<RaftClient, "send">;

/** What a send asks for. */
interface Wish {
  readonly entries: readonly Uint8Array[];
  readonly payloads: readonly string[];
  readonly ifLast: LogIndex | null;
  /** The same for all its copies. */
  readonly key: string;
  /** A user's own text. */
  readonly name: string | null;
}

/** Where and how a client reads. */
interface ReadWish {
  /** null: wherever the client likes. */
  readonly node: NodeId | null;
  readonly stale: boolean;
  /** It also waits for what comes next, for a while. */
  readonly follows?: boolean;
  readonly timeoutMs: number;
}

export class Workload {
  /** In the order of their calls. */
  readonly operations: Operation[] = [];
  /** Reads with `--stale`: prefixes of the log, of any age. */
  readonly staleReads: ReadOperation[] = [];
  /** What clients said that they must never say. */
  readonly contradictions: string[] = [];
  /** Entries acknowledged. */
  acknowledged = 0;
  readonly #cluster: Cluster;
  readonly #random: Random;
  readonly #untilMs: number;
  /** Whoever starts programs again. */
  readonly #somebody: SimClient;
  /** No more sessions than this have begun. */
  #sessions = 0;
  #entries = 0;
  #wishes = 0;
  /** The last entry that anybody was told of. */
  #lastKnown: LogIndex = 0;

  constructor(cluster: Cluster, untilMs: number) {
    this.#cluster = cluster;
    this.#random = cluster.stream("workload");
    this.#untilMs = untilMs;
    this.#somebody = cluster.addClient();
  }

  start(): void {
    this.#mind(this.#doubt());
    for (let at = 0; at < this.#cluster.plan.clients; at++) this.#mind(this.#live());
  }

  /** One entry by a program that has just been started; true when it was acknowledged. */
  async probe(timeoutMs: number): Promise<boolean> {
    const simClient = this.#cluster.addClient();
    const client = await simClient.connect();
    const wish = this.#newWish(1, 16, null, null);
    const { outcome } = await this.#send(simClient, client, wish, null, timeoutMs);
    return outcome === "ok";
  }

  /** A program, and after each of its crashes another one. */
  async #live(): Promise<void> {
    const { plan } = this.#cluster;
    while (this.#cluster.nowMs < this.#untilMs) {
      const simClient = this.#cluster.addClient();
      const client = await simClient.connect();
      for (let loop = 0; loop < plan.outstanding; loop++) {
        const writer = loop % 2 === 0 ? client : client.session();
        this.#mind(this.#serve(simClient, client, writer));
      }
      const lifeMs = this.#cluster.electionMs * between(this.#random, 10, 80);
      await simClient.sleep(lifeMs);
      if (this.#cluster.nowMs >= this.#untilMs) return;
      this.#cluster.count("client crashed");
      const downMs = this.#cluster.electionMs * this.#random() * 4;
      simClient.end();
      await this.#somebody.sleep(downMs);
    }
  }

  /** A client throws nothing but its own errors. */
  #mind(work: Promise<void>): void {
    work.catch((error: unknown) => {
      this.contradictions.push(error instanceof Error ? (error.stack ?? error.message) : "thrown");
    });
  }

  /** One thing after the other; the writers of one client share its wire and nothing else. */
  async #serve(simClient: SimClient, client: RaftClient, writer: Writer): Promise<void> {
    const { thinkMs } = this.#cluster.plan;
    for (;;) {
      await simClient.sleep(-ln(1 - this.#random() * 0.999) * thinkMs);
      if (this.#cluster.nowMs >= this.#untilMs) return;
      const timeoutMs = this.#cluster.electionMs * pick(this.#random, [0.3, 2, 2, 8]);
      const roll = this.#random();
      const node = this.#random() < 0.5 ? null : between(this.#random, 1, this.#cluster.plan.nodes);
      const how = { stale: roll < 0.06, follows: roll < 0.02 };
      if (roll < 0.18) await this.#read(simClient, client, { node, ...how, timeoutMs });
      else await this.#sendUntilKnown(simClient, writer, this.#chooseWish(roll), timeoutMs);
    }
  }

  // ------------------------------------------------------------------------------------------
  // Sends.

  #chooseWish(roll: number): Wish {
    const random = this.#random;
    const count = random() < 0.2 ? between(random, 2, 8) : 1;
    const large = random();
    const bytes =
      large < 0.0005
        ? 1_048_576
        : large < 0.02
          ? between(random, 1_000, 65_536)
          : between(random, 1, 200);
    const canName = this.#cluster.plan.limits.maxSessions >= NAMED_SESSIONS_MIN;
    if (roll < 0.25 && canName)
      return this.#newWish(count, bytes, null, `order ${this.#wishes + 1}`);
    const back = pick(random, [0, 0, 0, 1, 5]);
    if (roll < 0.32) return this.#newWish(count, bytes, Math.max(0, this.#lastKnown - back), null);
    return this.#newWish(count, bytes, null, null);
  }

  #newWish(count: number, bytes: number, ifLast: LogIndex | null, name: string | null): Wish {
    const entries: Uint8Array[] = [];
    for (let left = count; left > 0; left--) {
      const text = new TextEncoder().encode(`${++this.#entries} `);
      const entry = new Uint8Array(Math.max(text.length, count === 1 ? bytes : bytes / 8));
      entry.fill(46);
      entry.set(text);
      entries.push(entry);
    }
    const payloads = entries.map((entry) => payloadHash(entry));
    return { entries, payloads, ifLast, key: `request ${++this.#wishes}`, name };
  }

  /** Sends, and after an unknown outcome now and then again under the same name. */
  async #sendUntilKnown(
    simClient: SimClient,
    writer: Writer,
    wish: Wish,
    timeoutMs: number,
  ): Promise<void> {
    const sessionsBefore = this.#sessions;
    const againMs = this.#cluster.electionMs * NAMED_AGAIN_ELECTIONS;
    let name = wish.name;
    for (let copy = 0; copy <= REPEATS_MAX; copy++) {
      const isAgain = copy > 0 && wish.name !== null;
      const waitMs = isAgain ? Math.min(timeoutMs, againMs) : timeoutMs;
      const told = await this.#send(simClient, writer, wish, name, waitMs);
      if (told.outcome !== "unknown") return;
      name ??= told.requestId;
      const isRemembered =
        wish.name === null || this.#sessions - sessionsBefore < NAMED_SESSIONS_USED;
      if (name === null || !isRemembered || this.#random() < 0.3) return;
      await simClient.sleep(this.#cluster.electionMs * this.#random());
    }
  }

  /** `name`: under which the client sends it; null: it makes one. */
  async #send(
    { host }: SimClient,
    writer: Writer,
    wish: Wish,
    name: string | null,
    timeoutMs: number,
  ): Promise<{ readonly outcome: Outcome; readonly requestId: string | null }> {
    const { entries, payloads, ifLast, key: requestId } = wish;
    this.#sessions += 1;
    const ask = { client: host, requestId, ifLast, payloads };
    const error = await noted(this.#cluster, this.operations, ask, async () => {
      const receipt = await writer.send(entries, {
        timeoutMs,
        ...(ifLast !== null && { ifLast }),
        ...(name !== null && { requestId: name }),
      });
      this.acknowledged += payloads.length;
      this.#lastKnown = Math.max(this.#lastKnown, receipt.index + payloads.length - 1);
      return receipt;
    });
    if (error === null) return { outcome: "ok", requestId: null };
    // An earlier call with the same request ID may have succeeded, so a retry must use that ID.
    if (name !== null && error.code !== "CLOSED" && error.isRetryable && error.requestId !== name)
      this.contradictions.push(`of a call under an id: ${error.message}`);
    return { outcome: outcomeOf(error), requestId: error.requestId };
  }

  // ------------------------------------------------------------------------------------------
  // Reads.

  /** One who distrusts leaders: as soon as two nodes hold themselves for the leader, asks the later
   *  one how far the log goes, and then the earlier one, which must not know less. */
  async #doubt(): Promise<void> {
    const simClient = this.#cluster.addClient();
    const client = await simClient.connect();
    const { electionMs } = this.#cluster;
    while (this.#cluster.nowMs < this.#untilMs) {
      await simClient.sleep(electionMs * DOUBT_ELECTIONS);
      const [first, ...others] = this.#cluster.leaders().map(({ id }) => id);
      const last = others.at(-1);
      const timeoutMs = electionMs * pick(this.#random, [0.3, 2, 8]);
      // Without a doubt a question now and then, so that each leader knows who asks.
      if (last !== undefined || this.#random() < QUESTIONS_SHARE)
        await this.#read(simClient, client, {
          node: last ?? first ?? null,
          stale: false,
          timeoutMs,
        });
      if (last !== undefined && first !== undefined)
        await this.#read(simClient, client, { node: first, stale: false, timeoutMs });
    }
  }

  async #read(simClient: SimClient, client: RaftClient, where: ReadWish): Promise<void> {
    const random = this.#random;
    const { host } = simClient;
    const { node, stale, follows = false, timeoutMs } = where;
    const back = pick(random, [0, 1, 10, 100]);
    const { firstIndex = 1 } = this.#cluster.plan.limits;
    const from = Math.max(firstIndex, this.#lastKnown - back);
    // It never falls on a disk.
    const asked = this.#cluster.machines.get(node ?? 0);
    const disk = asked?.disk;
    const isGone = (asked?.process?.replica?.log.firstEntry ?? 1) > from;
    const callNs = this.#nowNs();
    const enough = new AbortController();
    if (follows) void simClient.sleep(this.#cluster.electionMs * 8).then(() => enough.abort());
    const { signal } = enough;
    const options = { all: true, stale, timeoutMs, from, signal, ...(node !== null && { node }) };
    const digest = new ReadDigest();
    let last: LogEntry | null = null;
    let count = 0;
    try {
      for await (const entry of follows ? client.follow(options) : client.log(options)) {
        digest.add(entry.index, entry.kind === "entry" ? payloadHash(entry.bytes) : null);
        last = entry;
        count += 1;
      }
    } catch (error) {
      if (!(error instanceof RaftError)) throw error;
      if (error.code === "CORRUPT_RESPONSE") this.contradictions.push(error.message);
      return;
    }
    if (isGone && count > 0 && asked?.disk === disk)
      this.contradictions.push(`${host} read entry ${from} at node ${node}, where it was gone`);
    const read: ReadOperation = {
      kind: "read",
      client: host,
      node,
      callNs,
      returnNs: this.#nowNs(),
      outcome: "ok",
      from,
      index: last?.index ?? from - 1,
      count,
      term: last?.term ?? null,
      digest: digest.toString(),
    };
    (stale ? this.staleReads : this.operations).push(read);
    this.#lastKnown = Math.max(this.#lastKnown, last?.index ?? 0);
  }

  #nowNs(): number {
    return Math.round(this.#cluster.nowMs * 1_000_000);
  }
}

/** Sends by `call`, and notes that: as unknown until there is an answer. Null: it was added. */
export async function noted(
  cluster: Cluster,
  operations: Operation[],
  ask: Pick<SendOperation, "client" | "requestId" | "ifLast" | "payloads">,
  call: () => Promise<Pick<AppendResult, "index" | "term">>,
): Promise<RaftError | null> {
  const nowNs = (): number => Math.round(cluster.nowMs * 1_000_000);
  const unknown = { node: null, callNs: nowNs(), index: null, term: null };
  const asked = { kind: "send", ...ask, ...unknown, count: ask.payloads.length } as const;
  const at = operations.length;
  operations.push({ ...asked, returnNs: null, outcome: "unknown" });
  try {
    const { index, term } = await call();
    operations[at] = { ...asked, index, term, returnNs: nowNs(), outcome: "ok" };
    return null;
  } catch (error) {
    if (!(error instanceof RaftError)) throw error;
    const lastUser = error.code === "LAST_INDEX_MISMATCH" ? error.details.lastIndex : null;
    const told = { outcome: outcomeOf(error), lastUser };
    operations[at] = { ...asked, ...told, returnNs: nowNs() };
    return error;
  }
}

/** The codes with which an append is rejected permanently and has certainly not been applied. */
const REJECTED_APPEND_CODES: ReadonlySet<RaftErrorCode> = new Set([
  "INVALID_ARGUMENT",
  "LAST_INDEX_MISMATCH",
  "LEASE_LOST",
  "REQUEST_ID_REUSED",
  "PERMISSION_DENIED",
  "REJECTED",
]);

/** Of this call alone. A request that was forgotten may have been added before. */
function outcomeOf(error: RaftError): Outcome {
  return error.isRetryable || REJECTED_APPEND_CODES.has(error.code) ? "refused" : "unknown";
}
