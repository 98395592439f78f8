/** Tests the events that nodes record, under random faults and in scripted situations. */

import { describe, expect, it, vi } from "vitest";
import type { NodeId } from "../../src/base/types.ts";
import { decodeResponse, encodeResponse } from "../../src/formats/request-codec.ts";
import type { NodeTraceEvent, TracedMessage } from "../../src/formats/trace/events.ts";
import { RETAINED_EVENTS } from "../../src/web/page/live/history.ts";
import { TRACE_REPORT } from "../support/fuzz/sample-trace.ts";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { numberedEntries, ScenarioFixture } from "../support/simulator/scenario-fixture.ts";
import { runSeed } from "../support/simulator/swarm.ts";

const MINUTE_MS = 60_000;

/** Returns all events in the buffer of node `id`. */
function bufferOf(fixture: ScenarioFixture, id: NodeId): readonly NodeTraceEvent[] {
  const events: NodeTraceEvent[] = [];
  for (let sequence = 0; ;) {
    const page = fixture.replica(id).recorder.report(sequence);
    events.push(...page.events);
    sequence = page.firstSequence + page.events.length;
    if (!page.hasMore) return events;
  }
}

function runForMs(fixture: ScenarioFixture, durationMs: number): Promise<void> {
  return fixture.runFor(durationMs / fixture.cluster.electionTimeoutMs);
}

/** Returns a key for the content of a message, with or without its round. */
function keyOf(from: NodeId, to: NodeId, message: TracedMessage, hasRound = false): string {
  const fields = Object.entries({ ...message, round: hasRound ? message.round : 0 });
  const scalars = fields.filter(([, value]) => typeof value !== "object");
  return JSON.stringify([from, to, scalars.sort(([a], [b]) => a.localeCompare(b))]);
}

function isElectionWin({ changes }: NodeTraceEvent): boolean {
  return changes.some((change) => change.type === "role" && change.role === "leader");
}

/** Returns the ways in which an event contradicts the node's core or the node's previous event. */
function checkEvent(machine: FaultyMachine, event: NodeTraceEvent, previous?: NodeTraceEvent) {
  const { state, changes } = event;
  const problems: string[] = [];
  const core = event.type === "start" ? undefined : machine.node?.replica?.core;
  if (core !== undefined) {
    const names = ["role", "term", "leader", "lastIndex", "durableIndex", "commitIndex"] as const;
    problems.push(...names.filter((name) => state[name] !== core[name]));
    const entries = [
      ...event.entries,
      ...state.termRuns.map((run) => ({ ...run, index: run.firstIndex })),
    ];
    if (entries.some(({ index, term }) => core.termAt(index) !== term)) problems.push("terms");
  }
  const lastRole = changes.findLast((change) => change.type === "role")?.role;
  if (lastRole !== undefined && lastRole !== state.role) problems.push("a change of another input");
  const isRoleExplained = lastRole !== undefined || event.type === "start";
  if (!isRoleExplained && previous?.state.role !== state.role) problems.push("an unexplained role");
  const isVoteRequest = event.type === "receive" && /^(preVote|vote)$/.test(event.message.type);
  const decisions = changes.filter(({ type }) => type === "vote").length;
  const isFromSelf = event.type === "receive" && event.from === event.node;
  if (decisions !== (isVoteRequest && !isFromSelf ? 1 : 0)) problems.push("vote decisions");
  return problems.map((problem) => `${problem}: ${JSON.stringify(event)}`);
}

describe("the recorder under random faults", () => {
  it.each([3, 5])("describes each input and does not change the run (seed %i)", async (seed) => {
    const problems: string[] = [];
    const previous = new Map<FaultyMachine, NodeTraceEvent>();
    const sent = new Set<string>();
    const rare: NodeTraceEvent[] = [];
    let receipts = 0;
    const onTraceEvent = (machine: FaultyMachine, event: NodeTraceEvent): void => {
      problems.push(...checkEvent(machine, event, previous.get(machine)));
      previous.set(machine, event);
      if (event.changes.length > 0) rare.push(event);
      // A folded send differs from an earlier recorded one only in its round.
      if (event.type === "send") sent.add(keyOf(event.node, event.to, event.message));
      if (event.type !== "receive") return;
      receipts += 1;
      const key = keyOf(event.from, event.node, event.message);
      if (!sent.has(key)) problems.push(`a receipt without a send: ${key}`);
    };
    const options = { elections: 12, quiet: true };
    const outcome = await runSeed(seed, options, { onTraceEvent });
    expect([...outcome.violations, ...problems.slice(0, 3)]).toEqual([]);
    expect(receipts).toBeGreaterThan(100);
    expect((await runSeed(seed, options)).fingerprint).toBe(outcome.fingerprint);
    for (const event of rare) {
      const report = { ...TRACE_REPORT, node: event.node, events: [event] };
      const response = { type: "trace", report } as const;
      expect(decodeResponse(encodeResponse(response))).toEqual(response);
    }
  });
});

describe("the event buffer of a node", () => {
  it("gains nothing while the cluster is idle or only serves reads", async () => {
    const fixture = await ScenarioFixture.bootstrapped();
    const client = await fixture.connectClient();
    const index = await fixture.send(client, "hello");
    await fixture.runFor(2);
    const lengths = () => [1, 2, 3].map((id) => bufferOf(fixture, id).length);
    const before = lengths();
    for (let i = 0; i < 20; i++) await fixture.waitFor("a read", client.entry(index));
    await fixture.runFor(20);
    expect(lengths()).toEqual(before);
  });

  it("has every step of 20 appends in a row, on each of nine nodes", async () => {
    const fixture = await ScenarioFixture.bootstrapped({ nodes: 9 });
    const texts = numberedEntries(1, 20);
    const client = await fixture.connectClient();
    for (const text of texts) {
      await fixture.send(client, text);
      // Leave time for the commit notice, as the start of another `raft send` would.
      await runForMs(fixture, 20);
    }
    for (const id of fixture.cluster.machines.keys()) {
      const events = bufferOf(fixture, id);
      const labels = events
        .flatMap(({ entries }) => entries)
        .filter(({ kind }) => kind === "entry");
      expect(labels.map(({ text }) => text)).toEqual(texts);
      expect(events.filter(({ skipped }) => skipped > 0)).toEqual([]);
      expect(events.at(-1)!.state.commitIndex).toBe(labels.at(-1)!.index);
    }
  });

  it.each([
    ["the leader probes a follower that is cut off", 3, 1, 65],
    ["a lone node repeats its PreVote", 3, 2, 65],
    ["two of five nodes grant each other's pre-votes", 5, 3, 250],
  ])("gains few events in a minute in which %s", async (_, nodes, cutCount, maxEvents) => {
    const fixture = await ScenarioFixture.bootstrapped({ nodes });
    const leader = fixture.leader()!;
    const client = await fixture.connectClient(leader.host);
    const cut = fixture.cluster.others(leader).slice(0, cutCount);
    const rest = [leader, ...fixture.cluster.others(leader).slice(cutCount)];
    fixture.cluster.partition(cut, rest);
    client.send("hello").catch(() => {});
    await runForMs(fixture, MINUTE_MS);
    for (const id of fixture.cluster.machines.keys())
      expect(bufferOf(fixture, id).length).toBeLessThan(maxEvents);
  });

  it("serves a flood of requests over time, so that the event loop stays responsive", async () => {
    const fixture = await ScenarioFixture.bootstrapped();
    const client = await fixture.connectClient();
    for (const text of numberedEntries(1, 20)) await fixture.send(client, text);
    const { id } = fixture.leader()!;
    const report = vi.spyOn(fixture.replica(id).recorder, "report");
    const flood = Promise.all(Array.from({ length: 60 }, () => client.trace(id)));
    await runForMs(fixture, 20);
    expect(report.mock.calls.length).toBeLessThan(30);
    expect(await fixture.waitFor("the reports", flood)).toHaveLength(60);
  });

  it("ends with the node's final state after a load that it has sampled", async () => {
    const fixture = await ScenarioFixture.bootstrapped();
    const client = await fixture.connectClient();
    let index = 0;
    for (let i = 0; i < 900; i++) index = await fixture.send(client, "load");
    await runForMs(fixture, 1_000);
    for (const id of [1, 2, 3]) {
      const last = bufferOf(fixture, id).at(-1)!;
      expect(last.skipped).toBeGreaterThan(0);
      expect(last.state).toMatchObject({ lastIndex: index, commitIndex: index });
    }
  });

  it("gains too few events from the start of a load to displace an election from the page", async () => {
    const fixture = await ScenarioFixture.bootstrapped({ nodes: 5 });
    const client = await fixture.connectClient();
    for (let i = 0; i < 900; i++) await fixture.send(client, "load");
    const events = [1, 2, 3, 4, 5].flatMap((id) => bufferOf(fixture, id));
    expect(events.length).toBeLessThan(RETAINED_EVENTS / 2);
  });

  it("still has an election after a minute of load, and samples the same messages on both ends", async () => {
    const fixture = await ScenarioFixture.bootstrapped({}, []);
    const [leader, follower] = [fixture.leader()!.id, fixture.follower().id];
    const client = await fixture.connectClient();
    const startMs = fixture.cluster.nowMs;
    while (fixture.cluster.nowMs < startMs + MINUTE_MS) {
      await fixture.send(client, "load");
      await runForMs(fixture, 20);
    }
    const events = bufferOf(fixture, leader);
    expect(events.some(isElectionWin)).toBe(true);
    expect(events.reduce((sum, { skipped }) => sum + skipped, 0)).toBeGreaterThan(10_000);
    const sent = events
      .slice(-500)
      .flatMap((event) => (event.type === "send" && event.to === follower ? event.message : []));
    const received = new Set(
      bufferOf(fixture, follower).map((event) =>
        event.type === "receive" ? keyOf(event.from, follower, event.message, true) : "",
      ),
    );
    const matched = sent.filter((message) => received.has(keyOf(leader, follower, message, true)));
    expect(matched.length).toBeGreaterThan(0.9 * sent.length);
  });
});
