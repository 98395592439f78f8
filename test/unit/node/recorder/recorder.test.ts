/** Tests how the recorder attributes changes to inputs, folds repeats and labels entries. */

import { describe, expect, it } from "vitest";
import { Recorder } from "../../../../src/node/recorder/recorder.ts";
import { MAX_RECORDED_REPEATS } from "../../../../src/node/recorder/repeat-filter.ts";
import { TOKENS_PER_PEER } from "../../../../src/node/recorder/sampler.ts";
import { encodePayloads, NO_CLIENT, RECORD_KIND } from "../../../../src/formats/record.ts";
import type { RaftMessage } from "../../../../src/raft/messages.ts";
import { LogCache } from "../../../../src/storage/log/cache.ts";
import { LOG_LIMITS } from "../../../../src/storage/types.ts";
import {
  MAX_LABELS,
  MAX_TERM_RUNS,
  type NodeTraceEvent,
} from "../../../../src/formats/trace/events.ts";
import { createLogFixture } from "../../../support/storage/log-fixture.ts";
import {
  CoreFixture,
  type CoreFixtureOptions,
  heartbeat,
  preVote,
  vote,
} from "../../../support/raft/core-fixture.ts";
import { identityOf, TIMINGS } from "../../../support/raft/node-fixture.ts";

/** Returns a recorder of a real core, with a log that exists only in a cache. */
function createRecorder(options: CoreFixtureOptions = {}) {
  const node = new CoreFixture(options);
  const { core } = node;
  const cache = new LogCache(core.lastIndex, 0, LOG_LIMITS);
  const log = {
    lastIndex: core.lastIndex,
    state: createLogFixture().log.state,
    readCachedRecord: (index: number) => cache.read(index, 1),
  };
  const events: NodeTraceEvent[] = [];
  const clock = { monotonicMs: () => node.nowMs };
  const recorder = new Recorder({ id: 1, core, log, clock, listener: (e) => events.push(e) });
  const receive = (from: number, message: RaftMessage): void => {
    recorder.recordOtherChanges();
    core.step(identityOf(from), message, node.nowMs);
    recorder.recordReceive(from, message);
  };
  const append = (texts: readonly string[], kind: 0 | 6 = RECORD_KIND.client): void => {
    const firstIndex = log.lastIndex + 1;
    const fields = { firstIndex, term: 1, kind, timeMs: 0, clientId: NO_CLIENT, firstSequence: 1 };
    const payloads = encodePayloads(texts.map((text) => Buffer.from(text)));
    log.lastIndex = cache.appendNew(fields, payloads).lastIndex;
    recorder.recordAppend(firstIndex);
  };
  return { node, recorder, events, receive, append };
}

describe("Recorder", () => {
  it("gives each input of one iteration its own state and its own changes", () => {
    const { node, recorder, events, receive } = createRecorder();
    receive(2, vote(1, 0, 0));
    receive(3, vote(1, 0, 0));
    node.core.reportDivergence(3, 0);
    receive(3, preVote(2, 0, 0));
    recorder.handleReady(node.core.takeReady().events);
    receive(2, heartbeat(4, 0));
    expect(events).toMatchObject([
      { type: "start", state: { term: 0, votedFor: null }, changes: [] },
      { from: 2, state: { term: 1, votedFor: 2 }, changes: [{ result: "granted" }] },
      { from: 3, changes: [{ reason: "already voted", votedFor: 2 }] },
      { type: "change", changes: [{ type: "diverged" }] },
      { from: 3, changes: [{ reason: "voting disabled" }] },
      { from: 2, state: { term: 4 }, changes: [{ type: "leader", leader: 2 }] },
    ]);
  });

  it("reports the chosen election timeout and the time that remains", () => {
    const { node, recorder } = createRecorder();
    const { timeoutMs } = recorder.report(0).state!.timer!;
    expect(node.core.nextDeadlineMs()).toBe(node.nowMs + timeoutMs);
    node.nowMs += 100;
    expect(recorder.report(0).state!.timer!.remainingMs).toBeCloseTo(timeoutMs - 100);
    expect(createRecorder({ voters: [2], learners: [1] }).events[0]!.state.timer).toBeNull();
  });

  it("lists only the newest term runs, and shares the list between events", () => {
    const log = Array.from({ length: 100 }, (_, i) => i + 1);
    const { events, receive } = createRecorder({ log });
    receive(2, heartbeat(100, 0));
    const [first, second] = events.map(({ state }) => state.termRuns);
    expect(first).toEqual(log.slice(-MAX_TERM_RUNS).map((term) => ({ firstIndex: term, term })));
    expect(second).toBe(first);
  });

  it("omits trimmed entries from the term runs", () => {
    const { node, recorder } = createRecorder({ log: [1, 1, 2, 2], commitIndex: 4 });
    node.core.reportLogTrimmed(3, 2);
    expect(recorder.report(0).state!.termRuns).toEqual([{ firstIndex: 4, term: 2 }]);
    node.core.reportLogTrimmed(4, 2);
    expect(recorder.report(0).state!.termRuns).toEqual([]);
  });

  it("folds repeated heartbeats, and counts them in the next event", () => {
    const { events, receive } = createRecorder({ log: [1] });
    for (let round = 1; round <= 5; round++) receive(2, { ...heartbeat(1, 0), round });
    receive(2, { ...heartbeat(1, 1), round: 6 });
    expect(events.slice(1)).toMatchObject([
      { message: { round: 1 }, folded: 0 },
      { message: { round: 6 }, folded: 4 },
    ]);
  });

  it("records a repeated heartbeat that ends a pre-vote", () => {
    const { node, recorder, events, receive } = createRecorder();
    receive(2, heartbeat(1, 0));
    node.core.tick((node.nowMs += TIMINGS.electionMaxMs));
    recorder.recordTimer();
    receive(2, heartbeat(1, 0));
    expect(events.slice(2)).toMatchObject([
      { type: "timer", state: { role: "pre-candidate", votes: [1] } },
      { type: "receive", state: { role: "follower", votes: [] } },
    ]);
  });

  it("folds a repeated PreVote after a few repeats, until the decision changes", () => {
    const { node, events, receive } = createRecorder();
    receive(2, heartbeat(1, 0));
    for (let i = 0; i < 20; i++) receive(3, preVote(2, 0, 0));
    node.nowMs += TIMINGS.electionMinMs;
    receive(3, preVote(2, 0, 0));
    expect(events.slice(2).map(({ changes }) => changes)).toMatchObject([
      ...Array.from({ length: 1 + MAX_RECORDED_REPEATS }, () => [{ result: "deferred" }]),
      [{ result: "granted" }],
    ]);
  });

  it("records a repeated message to a peer that has reconnected", () => {
    const { recorder, events } = createRecorder();
    for (const peer of [2, 3]) recorder.recordSend(peer, heartbeat(1, 0));
    recorder.handleNewConnection(3);
    for (const peer of [2, 3]) recorder.recordSend(peer, heartbeat(1, 0));
    expect(events.slice(1)).toMatchObject([{ to: 2 }, { to: 3 }, { to: 3, folded: 1 }]);
  });

  it("buffers election events but not replication events under load, and tells the listener both", () => {
    const { recorder, events, receive } = createRecorder();
    for (let i = 0; i < TOKENS_PER_PEER + 500; i++) recorder.recordSync("log");
    receive(2, vote(1, 0, 0));
    expect(recorder.report(1 + TOKENS_PER_PEER).events).toMatchObject([{ from: 2, skipped: 500 }]);
    expect(events).toHaveLength(1 + TOKENS_PER_PEER + 500 + 1);
    expect(events.at(-1)).toMatchObject({ from: 2, skipped: 0 });
  });

  it("buffers the election messages that it sends and receives under load", () => {
    const { recorder, receive } = createRecorder();
    for (let i = 0; i < TOKENS_PER_PEER; i++) recorder.recordSync("log");
    const lateReply = { type: "voteReply", term: 0, round: 0, result: "granted" } as const;
    recorder.recordSend(2, heartbeat(1, 0));
    recorder.recordSend(2, vote(1, 0, 0));
    receive(2, lateReply);
    expect(recorder.report(1 + TOKENS_PER_PEER).events).toMatchObject([
      { type: "send", message: { type: "vote" }, skipped: 1 },
      { type: "receive", message: lateReply, changes: [] },
    ]);
  });

  it("labels client entries with the beginning of their text, without cutting a character", () => {
    const { events, append } = createRecorder();
    append(["<b>\n", `x${"é".repeat(100)}`]);
    append(["secret command"], RECORD_KIND.command);
    expect(events.flatMap(({ entries }) => entries)).toEqual([
      { index: 1, term: 1, kind: "entry", text: "<b>\n" },
      { index: 2, term: 1, kind: "entry", text: `x${"é".repeat(31)}` },
      { index: 3, term: 1, kind: "command", text: "unreadable command" },
    ]);
  });

  it("reports the newest entries as the tail, but none that would need a disk read", () => {
    const { recorder, events, append } = createRecorder({ log: [1, 1] });
    append(["a"]);
    expect(recorder.report(0).tail).toMatchObject([{ index: 3, text: "a" }]);
    append(Array<string>(100).fill("b"));
    append(["c"]);
    expect(events.at(-2)!.entries).toHaveLength(MAX_LABELS);
    expect(recorder.report(0).tail.map(({ index }) => index)).toEqual(
      Array.from({ length: MAX_LABELS }, (_, i) => 105 - MAX_LABELS + i),
    );
  });
});
