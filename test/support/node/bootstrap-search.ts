/** Every order of hellos, late and lost ones, restarts and wipes among three founders, over the
 *  production Formation, breadth first. It runs once for each pair of a machine and an input.
 *  Worlds that differ only in who is called 1, 2 and 3 are one: no rule looks at an id but to
 *  sort. */

import type { NodeId } from "../../../src/base/types.ts";
import { diagnosePeers } from "../../../src/node/bootstrap/bootstrap-diagnostics.ts";
import { BootstrapState } from "../../../src/node/bootstrap/bootstrap-state.ts";
import type { NodeHello } from "../../../src/protocol/hello.ts";
import { CLUSTER, helloOf } from "./bootstrap-fixture.ts";

const IDS: readonly NodeId[] = [1, 2, 3];
const MAJORITY = 2;

/** A directory, the process in it, and the datagrams under way to that process. */
interface Machine {
  /** What its process says of itself now. */
  readonly hello: NodeHello;
  /** What it knows of others. */
  readonly processes: readonly NodeHello[];
  readonly signers: readonly NodeId[];
  /** Hellos said to it that are no longer what their sender would say: each may arrive at any time,
   *  again and again, or never. */
  readonly mail: readonly NodeHello[];
  /** Its text, and the numbers of its texts by NAMINGS. */
  readonly text: string;
  readonly numbers: readonly number[];
  /** What became of it after each input so far, and with each hello more on its way. */
  readonly after: Map<unknown, Machine>;
  readonly mailed: Map<NodeHello, Machine>;
}

interface World {
  readonly machines: readonly Machine[];
  /** Every directory that has ever been a member, with its record. */
  readonly memberships: readonly NodeHello[];
  readonly wipesLeft: number;
  readonly crashesLeft: number;
  /** The world before the last step. */
  readonly from: World | null;
}

export interface SearchOptions {
  readonly wipes: number;
  readonly crashes: number;
  /** Asked now and then with the states so far; true ends the search. */
  readonly enough?: (states: number) => boolean;
}

export interface SearchResult {
  /** Worlds visited, each counted once for every way to give the ids. */
  readonly states: number;
  /** True when there was nothing left to visit. */
  readonly whole: boolean;
  /** A sentence about what does not hold. */
  readonly failure: string | null;
  /** The path to the failure, a world a line. */
  readonly path: readonly string[];
}

export function search({ wipes, crashes, enough = () => false }: SearchOptions): SearchResult {
  const founders = IDS.map((id) => started({ ...FRESH, id, incarnation: `${id}` }));
  const left = { wipesLeft: wipes, crashesLeft: crashes };
  const first: World = { machines: founders, memberships: [], ...left, from: null };
  const visited = new Set<string>();
  const worlds: World[] = [];
  const visit = (world: World): string | null => {
    if (visited.has(keyOf(world, 0))) return null;
    for (const naming of NAMINGS.keys()) visited.add(keyOf(world, naming));
    worlds.push(world);
    return problemOf(world);
  };
  visit(first);
  // What is added meanwhile comes, too.
  for (const [at, world] of worlds.entries()) {
    if (at % 1_024 === 0 && enough(visited.size))
      return { states: visited.size, whole: false, failure: null, path: [] };
    for (const next of stepsFrom(world)) {
      const failure = visit(next);
      if (failure !== null)
        return { states: visited.size, whole: false, failure, path: pathTo(next) };
    }
  }
  return { states: visited.size, whole: true, failure: null, path: [] };
}

/** Every other world that one step leads to. */
function* stepsFrom(world: World): Generator<World> {
  const { machines, wipesLeft, crashesLeft } = world;
  for (const [at, machine] of machines.entries()) {
    const { hello, mail, processes } = machine;
    const others = machines.filter((other) => other !== machine);
    const hellos = [...mail, ...others.map((other) => other.hello)];
    const inputs = [
      ...hellos.map((said) => heard(machine, said)),
      ...processes.map((said) => lost(machine, said)),
    ];
    for (const next of inputs) if (next !== machine) yield put(world, at, next);
    // Also between the record and the membership, which is written after it.
    const cutOff = inputs.filter((next) => next.hello.isMember && hello.bootstrapRecord === null);
    const durable = [hello, ...cutOff.map((next) => ({ ...next.hello, isMember: false }))];
    for (const held of crashesLeft > 0 ? durable : []) {
      const next = started({ ...held, bootCount: hello.bootCount + 1 });
      yield put({ ...world, crashesLeft: crashesLeft - 1 }, at, next);
    }
    if (wipesLeft === 0) continue;
    const wiped = started({ ...FRESH, id: hello.id, incarnation: `${hello.incarnation}'` });
    yield put({ ...world, wipesLeft: wipesLeft - 1 }, at, wiped);
  }
}

/** One machine is another; what its process said until now is still under way to the others. */
function put(world: World, at: number, machine: Machine): World {
  const before = world.machines[at]!;
  if (machine === before) return world;
  const machines = world.machines.map((other, place) => {
    if (place === at) return machine;
    return machine.hello === before.hello ? other : mailed(other, before.hello);
  });
  const begins = machine.hello.isMember && !before.hello.isMember;
  const member = begins ? [saidBy({ ...machine.hello, bootCount: 0 })] : [];
  const memberships = [...new Set([...world.memberships, ...member])];
  return { ...world, machines, memberships, from: world };
}

// ---------------------------------------------------------------------------------------------
// What must hold in every world.

/** At most one record ever has members. Where two directories of it were members, something may
 *  have been acknowledged: it stays within reach, because while a majority of the record's
 *  directories is whole they all become members of it without further faults. Where nobody was
 *  wiped everybody does. Whoever stays outside can say why. */
function problemOf(world: World): string | null {
  const { machines, memberships } = settled(world);
  const inWords = (): string => machines.map(({ text }) => text).join(" | ");
  const [record, other] = new Set(memberships.map((member) => recordText(member)));
  if (other !== undefined) return `a split, members are of ${record} and ${other}: ${inWords()}`;
  const outside = machines.filter(({ hello }) => !hello.isMember);
  if (outside.length === 0) return null;
  if (machines.every(({ hello }) => !hello.incarnation.includes("'")))
    return `nobody was wiped, and not everybody becomes a member: ${inWords()}`;
  const holders = machines.filter(({ hello }) => recordText(hello) === record);
  const mayHaveAcknowledged = world.memberships.length >= MAJORITY && holders.length >= MAJORITY;
  if (mayHaveAcknowledged && holders.some((holder) => outside.includes(holder)))
    return `a whole majority of ${record} is out of reach: ${inWords()}`;
  const isMute = outside.some((machine) => !canSayWhy(machine, machines));
  return isMute ? `somebody waits and cannot say why: ${inWords()}` : null;
}

/** No further fault: the dead are found silent, what was said late is lost, everybody hears
 *  everybody, until nothing changes. */
function settled(world: World): World {
  let now = world;
  for (const [at, id] of IDS.entries()) {
    for (const said of now.machines[at]!.processes) {
      const isAlive = now.machines.some(({ hello }) => hello.bootId === said.bootId);
      if (!isAlive) now = put(now, at, lost(now.machines[at]!, said));
    }
    for (const { hello } of now.machines)
      if (hello.id !== id) now = put(now, at, heard(now.machines[at]!, hello));
  }
  return now === world ? now : settled(now);
}

const reasons = new Map<string, boolean>();

function canSayWhy(machine: Machine, machines: readonly Machine[]): boolean {
  const hellos = machines.flatMap(({ hello }) => (hello === machine.hello ? [] : hello));
  const key = [machine.text, ...hellos.map((said) => helloText(said))].join();
  return remembered(reasons, key, () => diagnosePeers(formationOf(machine, hellos)).length > 0);
}

// ---------------------------------------------------------------------------------------------
// A machine, and what becomes of it.

type Held = Pick<Machine, "hello" | "processes" | "signers" | "mail">;

/** The transport lets no older hello of a process through. */
function heard(machine: Machine, said: NodeHello): Machine {
  return remembered(machine.after, said, () => {
    if (machine.processes.some((latest) => isKnown(said, latest))) return machine;
    const others = machine.processes.filter(({ bootId }) => bootId !== said.bootId);
    return run({ ...machine, processes: [...others, said] });
  });
}

/** The conversation with the process that said this has ended: nothing of it arrives any more. */
function lost(machine: Machine, { bootId }: NodeHello): Machine {
  return remembered(machine.after, bootId, () => {
    const isOther = (hello: NodeHello): boolean => hello.bootId !== bootId;
    const [mail, processes] = [machine.mail.filter(isOther), machine.processes.filter(isOther)];
    return run({ ...machine, mail, processes });
  });
}

function mailed(machine: Machine, said: NodeHello): Machine {
  return remembered(machine.mailed, said, () =>
    machineOf({ ...machine, mail: [...new Set([...machine.mail, said])] }),
  );
}

const FRESH = { bootCount: 1, bootstrapRecord: null, isMember: false };

function started(as: Parameters<typeof saidBy>[0]): Machine {
  return run({ hello: saidBy(as), processes: [], signers: [], mail: [] });
}

function run(held: Held): Machine {
  const {
    record: founding,
    isMember: member,
    acceptedBy: signers,
  } = formationOf(held, held.processes);
  const hello = saidBy({ ...held.hello, bootstrapRecord: founding, isMember: member });
  return machineOf({ ...held, hello, signers: [...signers] });
}

/** The production object that stands where this machine does, when it has heard these. */
function formationOf({ hello, signers }: Held, processes: readonly NodeHello[]): BootstrapState {
  const { id, incarnation, bootstrapRecord: record, isMember: member } = hello;
  const who = { cluster: CLUSTER, id, incarnation, initialVoters: IDS };
  const formation = new BootstrapState({ ...who, record, isMember: member });
  for (const signer of signers) formation.acceptedBy.add(signer);
  // Whoever says it has met the one that hears it, and nobody else: so nothing that others have met
  // keeps anybody from signing, and more foundings are searched than there can be.
  formation.update(processes.map((said) => ({ ...said, connectedMembers: [{ id, incarnation }] })));
  return formation;
}

const known = new Map<string, Machine>();
const numbers = new Map<string, number>();

/** One object for all that are alike, without what can never decide anything any more:
 *
 *  - A member hears nothing that would change it.
 *  - Who has a record looks only at records: at another's that differs, and at its own shown by a
 *    member or by a founder who is not yet among the signers.
 *  - Who waits takes a record that names it as soon as it is shown, so the order of its processes
 *    decides nothing, and a hello that is not newer than what is known of that process nothing
 *    either. */
function machineOf({ hello, ...held }: Held): Machine {
  const own = recordText(hello);
  const counts = (said: NodeHello): boolean => {
    if (hello.isMember || hello.bootstrapRecord === null) return !hello.isMember;
    const isNews = recordText(said) !== own || said.isMember || !held.signers.includes(said.id);
    return said.bootstrapRecord !== null && isNews;
  };
  const processes = held.processes.filter(counts);
  const isLate = (said: NodeHello): boolean =>
    hello.bootstrapRecord === null && processes.some((latest) => isKnown(said, latest));
  const mail = held.mail.filter((said) => counts(said) && !isLate(said));
  const signers = hello.isMember ? [] : held.signers;
  const texts = NAMINGS.map((ids) => {
    const listed = [processes, mail].map((hellos) =>
      hellos.map((said) => helloText(said, ids)).sort(),
    );
    const signed = signers.map((id) => `${ids[id - 1]}`).sort();
    return [helloText(hello, ids), ...listed, signed].join(" | ");
  });
  const [text = ""] = texts;
  return remembered(known, text, () => ({
    ...{ hello, processes, signers, mail, text },
    numbers: texts.map((one) => remembered(numbers, one, () => numbers.size)),
    after: new Map(),
    mailed: new Map(),
  }));
}

function isKnown(said: NodeHello, latest: NodeHello): boolean {
  if (said.bootId !== latest.bootId) return false;
  return (
    (said.bootstrapRecord === null || latest.bootstrapRecord !== null) &&
    (!said.isMember || latest.isMember)
  );
}

const hellos = new Map<string, NodeHello>();

/** One object for each thing that can be said. */
function saidBy(
  as: Pick<NodeHello, "id" | "incarnation" | "bootCount" | "bootstrapRecord" | "isMember">,
): NodeHello {
  const { id, incarnation, bootCount, bootstrapRecord: founding, isMember: member } = as;
  const bootId = `${incarnation}.${bootCount}`;
  const said = helloOf({
    id,
    incarnation,
    bootCount,
    bootstrapRecord: founding,
    isMember: member,
    bootId,
  });
  return remembered(hellos, helloText(said), () => said);
}

// ---------------------------------------------------------------------------------------------
// Texts, by which things are found to be alike, also under other ids.

/** Who is called 1, 2 and 3 then. */
const NAMINGS = ["123", "132", "213", "231", "312", "321"] as const;

function keyOf(world: World, naming: number): string {
  const { machines, memberships, wipesLeft, crashesLeft } = world;
  const ids = NAMINGS[naming]!;
  let key = `${wipesLeft} ${crashesLeft}`;
  for (const id of "123") key += ` ${machines[ids.indexOf(id)]!.numbers[naming]}`;
  const past = memberships.map((member) => helloText(member, ids)).sort();
  return `${key} ${past.join()}`;
}

function helloText(hello: NodeHello, ids: string = NAMINGS[0]): string {
  const { bootId, isMember: member } = hello;
  return `${named(bootId, ids)} ${recordText(hello, ids)}${member ? " member" : ""}`;
}

/** The directories that it names. */
function recordText({ bootstrapRecord: founding }: NodeHello, ids: string = NAMINGS[0]): string {
  const names = founding?.initialMembers.map(({ incarnation }) => named(incarnation, ids));
  return names?.sort().join("") ?? "-";
}

/** An incarnation, or a boot of it, begins with the id. */
function named(text: string, ids: string): string {
  return `${ids[Number(text[0]) - 1]}${text.slice(1)}`;
}

/** Oldest first. */
function pathTo(world: World): readonly string[] {
  const line = world.machines.map(({ text }) => text).join(" || ");
  return world.from === null ? [line] : [...pathTo(world.from), line];
}

function remembered<K, V>(values: Map<K, V>, key: K, make: () => V): V {
  const value = values.get(key) ?? make();
  values.set(key, value);
  return value;
}
