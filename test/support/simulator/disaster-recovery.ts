/** The worst day of a cluster: the majority is lost, or only taken for lost, and what one member
 *  holds becomes a new cluster, as `raft recover` makes it. Others join that under the ids of the
 *  lost ones, which come back in the end. The two never mix. The new one goes on; the old one does
 *  if it has a leader when they meet, whatever is started again from then on, and else never. */

import type { Random } from "../../../src/base/random.ts";
import type { NodeId } from "../../../src/base/types.ts";
import type { Replica } from "../../../src/node/replica/replica.ts";
import { randomId } from "../../../src/os/entropy.ts";
import { CALM } from "../../../src/sim/network.ts";
import { Properties } from "../../../src/sim/properties.ts";
import { between, entropyOf, pick } from "../../../src/sim/random-streams.ts";
import { tryReadIdentity } from "../../../src/storage/directory/identity.ts";
import { recover } from "../../../src/storage/offline/restore.ts";
import type { Cluster, SimClient } from "./cluster.ts";
import type { Machine } from "./host.ts";
import { commandAt } from "./nemesis/operator.ts";
import { letGo } from "./nemesis/orders.ts";

/** What becomes of all but one: they have no power, nobody hears anybody, or they go on without
 *  that one. */
export const LOSSES = ["off", "apart", "together"] as const;

interface Wish {
  readonly loss: (typeof LOSSES)[number];
  /** What that member holds becomes the new cluster. */
  readonly from: NodeId;
}

/** A member that starts listens before it votes (src/node/bootstrap/bootstrapper.ts). */
const LISTENS_MS = 1_000;
/** Whoever may elect somebody has done so by then. */
const SETTLED_MS = 2.5 * LISTENS_MS;
const SETTLED_ELECTIONS = 4;
const DAY_ELECTIONS = 500;
const ROUNDS = 2;

/** What must never be is added to `broken`, and ends it. */
export async function worstDay(
  cluster: Cluster,
  broken: string[],
  wish: Partial<Wish> = {},
): Promise<void> {
  let isOver = false;
  const day = new WorstDay(cluster, broken).live(wish).catch((error: unknown) => {
    broken.push(`the worst day: ${String(error)}`);
  });
  void day.then(() => (isOver = true));
  const untilMs = cluster.nowMs + DAY_ELECTIONS * cluster.electionMs;
  await cluster.run(untilMs, () => isOver || broken.length > 0);
  if (!isOver && broken.length === 0) broken.push("the worst day does not end");
}

class WorstDay {
  readonly #cluster: Cluster;
  readonly #broken: string[];
  readonly #random: Random;
  readonly #somebody: SimClient;
  /** Of the old cluster. */
  #others: readonly Machine[] = [];
  /** Of the new one. */
  readonly #heirs: Machine[] = [];
  #properties: Properties | null = null;

  constructor(cluster: Cluster, broken: string[]) {
    this.#cluster = cluster;
    this.#broken = broken;
    this.#random = cluster.stream("worst day");
    this.#somebody = cluster.addClient();
  }

  async live({ loss = pick(this.#random, LOSSES), from }: Partial<Wish>): Promise<void> {
    const machines = [...this.#cluster.machines.values()];
    const members = machines.filter((machine) => memberOf(machine) !== null);
    const source = machines.find(({ id }) => id === from) ?? pick(this.#random, members);
    this.#others = machines.filter((machine) => machine !== source);
    this.#cluster.count(`majority lost: ${loss}`, `all but node ${source.id} are ${loss}`);
    this.#cluster.part([source], this.#others);
    if (loss === "apart") this.#cluster.part(this.#others, this.#others);
    if (loss === "off") for (const machine of this.#others) this.#cutPower(machine);
    // Each side may have what the other one lacks.
    await Promise.all([source, pick(this.#random, this.#others)].map((at) => this.#send(at)));
    const heir = this.#recover(source);
    await this.#until(() => leads(this.#heirs));
    await this.#send(heir);
    const member = memberOf(heir);
    if (member !== null && this.#random() < 0.5) letGo(member, member.core.commitIndex);
    // Who founds alone asks nobody.
    const ids = this.#cluster.plan.nodes === 1 ? [] : this.#others.slice(0, 2).map(({ id }) => id);
    for (const id of ids) await this.#letIn(id);
    await this.#send(heir);
    // Whoever leads keeps that from now on, and all who can hear each other do.
    this.#cluster.network.quality = CALM;
    await this.#settle();
    const goesOn = leads(this.#others);
    this.#cluster.network.mendAll();
    if (loss === "off") {
      // The new cluster may start last, while the others still listen.
      for (const machine of this.#heirs) this.#cutPower(machine);
      for (const machine of this.#others) machine.start();
      await this.#start(this.#heirs, LISTENS_MS / 2 / this.#heirs.length);
    }
    await this.#until(() => members.every((at) => at === source || knowsChild(at)));
    await this.#look(goesOn);
    for (let round = 0; round < ROUNDS; round++) {
      const all = [...this.#others, ...this.#heirs];
      const struck = pick(this.#random, [[pick(this.#random, all)], this.#others, all]);
      for (const machine of struck) this.#cutPower(machine);
      await this.#start(struck, (this.#cluster.electionMs * 4) / struck.length);
      await this.#look(goesOn);
    }
  }

  /** Founds the new cluster, on a machine of its own. */
  #recover(source: Machine): Machine {
    source.kill();
    const heir = this.#addHeir(source.id);
    heir.copyDisk(source);
    const before = tryReadIdentity(heir.disk)!;
    const nowMs = heir.wallAheadMs;
    const born = { incarnation: randomId(entropyOf(this.#random)), nowMs };
    const made = recover(heir.disk, before, born, this.#cluster.plan.limits);
    if ("ok" in made) throw new Error(`node ${source.id} cannot be recovered: ${made.reason}`);
    const tell = (sentence: string): void => void this.#broken.push(`new cluster: ${sentence}`);
    this.#properties = new Properties(tell, made.bootstrapRecord?.predecessor);
    this.#cutPower(heir);
    heir.start();
    return heir;
  }

  /** A machine for the new cluster; nobody of the old one hears it yet. */
  #addHeir(id: NodeId): Machine {
    const { key } = this.#cluster;
    const heir = this.#cluster.addStranger(id, `10.3.0.${id}`, key, (machine) => {
      const member = memberOf(machine);
      if (member !== null) this.#properties?.look(id, member);
    });
    this.#cluster.part([heir], [...this.#cluster.machines.values()]);
    this.#heirs.push(heir);
    return heir;
  }

  /** Until it has a vote, while others lose their power. */
  async #letIn(id: NodeId): Promise<void> {
    this.#addHeir(id).start();
    const isVoter = (): boolean =>
      this.#heirs.some((machine) => {
        const members = memberOf(machine)?.core.configuration.members ?? [];
        return members.some((member) => member.id === id && member.role === "voter");
      });
    while (!isVoter()) {
      const { host } = pick(this.#random, this.#heirs);
      const asked = commandAt(this.#cluster, host, (client, timeoutMs) =>
        client.addMember(id, { timeoutMs }),
      );
      await this.#somebody.sleep(this.#cluster.electionMs * this.#random() * 4);
      const struck = pick(this.#random, this.#heirs);
      this.#cutPower(struck);
      struck.start();
      await asked;
    }
  }

  /** What is refused, or never answered, is nobody's. */
  #send({ host }: Machine): Promise<boolean> {
    const count = between(this.#random, 1, 20);
    const timeoutMs = this.#cluster.electionMs * 3;
    return commandAt(this.#cluster, host, async (client) => {
      for (let sent = 0; sent < count; sent++) await client.send(".".repeat(2_000), { timeoutMs });
    });
  }

  #cutPower(machine: Machine): void {
    machine.cutPower(this.#random, pick(this.#random, [0, 0.5, 1]));
  }

  /** One after the other, at most so many ms apart. */
  async #start(machines: readonly Machine[], apartMs: number): Promise<void> {
    for (const machine of machines) {
      await this.#somebody.sleep(this.#random() * apartMs);
      machine.start();
    }
  }

  /** `goesOn`: so does the old cluster. */
  async #look(goesOn: boolean): Promise<void> {
    const isRight = (): boolean => leads(this.#heirs) && leads(this.#others) === goesOn;
    await this.#settle();
    // Two may have campaigned at once.
    if (!isRight()) await this.#settle();
    const down = this.#heirs.find(({ running }) => !running);
    if (down !== undefined)
      this.#broken.push(`node ${down.id} of the new cluster ended: ${JSON.stringify(down.ended)}`);
    if (!leads(this.#heirs)) this.#broken.push("the new cluster has no leader");
    if (leads(this.#others) !== goesOn)
      this.#broken.push(`the old cluster ${goesOn ? "lived, and was ended" : "has come back"}`);
    // While both go on nobody knows which one is meant.
    if (!goesOn && !(await this.#send(pick(this.#random, this.#heirs))))
      this.#broken.push("nothing can be sent to the new cluster");
  }

  #settle(): Promise<void> {
    return this.#somebody.sleep(Math.max(SETTLED_MS, SETTLED_ELECTIONS * this.#cluster.electionMs));
  }

  async #until(holds: () => boolean): Promise<void> {
    while (!holds()) await this.#somebody.sleep(this.#cluster.plan.timings.heartbeatMs);
  }
}

const memberOf = ({ process }: Pick<Machine, "process">): Replica | null =>
  process?.replica ?? null;

function knowsChild({ disk }: Machine): boolean {
  return (tryReadIdentity(disk)?.successors.length ?? 0) > 0;
}

function leads(machines: readonly Machine[]): boolean {
  return machines.some((machine) => memberOf(machine)?.core.role === "leader");
}
