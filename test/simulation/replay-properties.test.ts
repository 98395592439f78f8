/** Checks the replay of faulty simulated runs with skewed clocks or missing events. */

import * as fc from "fast-check";
import { beforeAll, describe, expect, it } from "vitest";
import type { NodeTraceEvent, Recording, TraceEvent } from "../../src/formats/trace/events.ts";
import { groupEvents } from "../../src/teaching/trace/groups.ts";
import { orderEvents } from "../../src/teaching/trace/order/causal-order.ts";
import { buildReplay } from "../../src/teaching/trace/replay.ts";
import { recordingOf } from "../support/trace/sample-events.ts";
import { recordFaultyRun } from "../support/trace/simulated-recordings.ts";

const CLUSTER_SIZES = [1, 3, 3, 5, 5];
const recordings: Recording[] = [];

beforeAll(async () => {
  for (const [seed, nodes] of CLUSTER_SIZES.entries())
    recordings.push(await recordFaultyRun(seed + 1, nodes));
});

const anyRun = fc.nat(CLUSTER_SIZES.length - 1);
const anySkews = fc.array(fc.integer({ min: -5_000, max: 5_000 }), { minLength: 6, maxLength: 6 });
/** Each gap is the position of its first event and the number of events, in a single node. */
const anyGaps = fc.array(fc.tuple(fc.nat(2_000), fc.integer({ min: 1, max: 200 })), {
  maxLength: 30,
});

/** Shifts each node's clock, and lists the events node by node, to hide their true order. */
function skew(events: readonly TraceEvent[], skewsMs: readonly number[]): TraceEvent[] {
  const shifted = events.map((event) =>
    "state" in event ? { ...event, timeMs: event.timeMs + skewsMs[event.node]! } : event,
  );
  return [...Map.groupBy(shifted, (event) => ("node" in event ? event.node : 0)).values()].flat();
}

function withGaps(events: readonly TraceEvent[], gaps: readonly [number, number][]): TraceEvent[] {
  const deleted = new Set<TraceEvent>();
  for (const [position, count] of gaps) {
    const first = events[position % events.length]!;
    const later = events.slice(position % events.length);
    const own = later.filter(
      (event) => "state" in event && "node" in first && event.node === first.node,
    );
    for (const event of own.slice(0, count)) deleted.add(event);
  }
  return events.filter((event) => !deleted.has(event));
}

/** Returns the events in the order in which the steps apply them. */
function shownOrder(events: readonly TraceEvent[]): TraceEvent[] {
  const groups = [...groupEvents(orderEvents(events))];
  return groups.flatMap((group) => group.events.map(({ event }): TraceEvent => event));
}

function messageOf(event: TraceEvent): string | null {
  if (event.type === "send") return JSON.stringify([event.node, event.to, sorted(event.message)]);
  if (event.type !== "receive") return null;
  return JSON.stringify([event.from, event.node, sorted(event.message)]);
}

function sorted(message: object): unknown {
  return Object.entries(message).sort(([a], [b]) => a.localeCompare(b));
}

/** Checks that `order` has the same events as `events`, with each node's in the same order. */
function expectSameLanes(order: readonly TraceEvent[], events: readonly TraceEvent[]): void {
  expect(order).toHaveLength(events.length);
  expect(new Set(order).size).toBe(events.length);
  const byNode = (list: readonly TraceEvent[]) =>
    list
      .filter((event): event is NodeTraceEvent => "state" in event)
      .sort((a, b) => a.node - b.node);
  const expected = byNode(events);
  expect(byNode(order).findIndex((event, at) => event !== expected[at])).toBe(-1);
}

/** Returns the receipts that precede every send of their message, although one was recorded. */
function earlyReceipts(order: readonly TraceEvent[]): string[] {
  const unsent = new Set(order.filter(({ type }) => type === "send").map(messageOf));
  return order.flatMap((event) => {
    const message = messageOf(event);
    if (event.type === "send") unsent.delete(message);
    return message !== null && unsent.has(message) ? [message] : [];
  });
}

function expectWellFormed(recording: Recording): void {
  const { steps, periods } = buildReplay(recording);
  expect(new Set(steps.map(({ id }) => id)).size).toBe(steps.length);
  expect(steps.filter((step, at) => at > 0 && step.timeMs < steps[at - 1]!.timeMs)).toEqual([]);
  const sentences = steps.map(({ sentence }) => sentence);
  const isWellFormed = (sentence: string): boolean =>
    /^[A-Z].{5,148}\.$/.test(sentence) &&
    !/undefined|null|NaN|Infinity| {2}|nodes (\.|\(|to |and )|-\d+ /.test(sentence);
  expect(sentences.filter((sentence) => !isWellFormed(sentence))).toEqual([]);
  expect(
    steps.flatMap(({ scene }) => scene.arrows).filter(({ label }) => label.length > 12),
  ).toEqual([]);
  let covered = 0;
  for (const { firstStep, stepCount } of periods) {
    expect(firstStep).toBe(covered);
    covered += stepCount;
  }
  expect(covered).toBe(steps.length);
}

describe("the replay of a faulty run", () => {
  it("shows every receipt after its send, however far the clocks are off", async () => {
    const property = fc.property(anyRun, anySkews, (run, skewsMs) => {
      const events = skew(recordings[run]!.events, skewsMs);
      const order = shownOrder(events);
      expectSameLanes(order, events);
      expect(earlyReceipts(order)).toEqual([]);
    });
    await fc.assert(property, { numRuns: 25 });
  });

  it("keeps every remaining event and stays well formed if events are missing", async () => {
    const property = fc.property(anyRun, anySkews, anyGaps, (run, skewsMs, gaps) => {
      const events = skew(withGaps(recordings[run]!.events, gaps), skewsMs);
      const order = shownOrder(events);
      expectSameLanes(order, events);
      // A leader never repeats a round, so these receipts cannot be matched with the wrong send.
      expect(
        earlyReceipts(order).filter((message) => /"(append|heartbeat)"/.test(message)),
      ).toEqual([]);
      expectWellFormed(recordingOf(events));
    });
    await fc.assert(property, { numRuns: 40 });
  });

  it("shows no follower of a leader before that leader has won, if no send is recorded", async () => {
    const property = fc.property(anyRun, anySkews, (run, skewsMs) => {
      const events = recordings[run]!.events.filter(({ type }) => type !== "send");
      const winners = new Set<string>();
      for (const event of shownOrder(skew(events, skewsMs))) {
        if (!("state" in event) || event.state.leader === null) continue;
        const leadership = `node ${event.state.leader} in term ${event.state.term}`;
        if (event.state.role === "leader") winners.add(leadership);
        else if (!winners.has(leadership)) expect.fail(`${leadership} has not won yet`);
      }
    });
    await fc.assert(property, { numRuns: 15 });
  });

  it("leaves the times of the simulator's exact clock unchanged", () => {
    for (const recording of recordings) {
      expectWellFormed(recording);
      const ordered = orderEvents(recording.events);
      expect(ordered.filter(({ event, timeMs }) => event.timeMs !== timeMs)).toEqual([]);
    }
  });

  it("drops an arrow only if the simulator has reported the loss", () => {
    const isDropped = (recording: Recording): boolean =>
      buildReplay(recording).steps.some(
        ({ scene, sentence }) =>
          scene.arrows.some(({ phase }) => phase === "dropped") || /loses|blocks/.test(sentence),
      );
    const { events } = recordings[1]!;
    expect(isDropped(recordingOf(events))).toBe(true);
    expect(isDropped(recordingOf(events.filter(({ type }) => type !== "fault")))).toBe(false);
  });

  it("keeps the IDs of its steps if the recording grows or loses its oldest events", () => {
    const idsOf = (events: readonly TraceEvent[]): string[] =>
      buildReplay(recordingOf(events)).steps.map(({ id }) => id);
    for (const { events } of recordings.slice(1)) {
      const all = new Set(idsOf(events));
      const middle = events.length >> 1;
      // The steps at the cut may be grouped differently.
      expect(
        idsOf(events.slice(0, middle))
          .slice(0, -5)
          .filter((id) => !all.has(id)),
      ).toEqual([]);
      const kept = idsOf(events.slice(middle));
      expect(kept.slice(kept.length >> 1).filter((id) => !all.has(id))).toEqual([]);
    }
  });

  it("shares most node views between neighboring steps", () => {
    const views = buildReplay(recordings.at(-1)!).steps.flatMap(({ scene }) => scene.nodes);
    expect(new Set(views).size).toBeLessThan(views.length * 0.6);
  });
});
