/** Tests how `raft consume` runs a command for each entry and saves its offset. */

import { describe, expect, it } from "vitest";
import { RaftError } from "../../../src/client/errors.ts";
import type { LogEntry } from "../../../src/client/types.ts";
import { moveConsumer, runConsumer } from "../../../src/supervisor/consumer.ts";
import type { LeaseClient, Supervisor } from "../../../src/supervisor/supervisor.ts";
import { pageOf } from "../../support/http/fake-log-client.ts";
import {
  TTL_MS,
  createSupervisorFixture,
  sampleLease,
  noResponse,
  nameConflict,
  exitCodeOfRun,
} from "../../support/supervisor/supervisor-fixture.ts";

describe("runConsumer (runs a command for each log entry)", () => {
  const entries = [4_801, 4_803, 4_804, 4_805].map((index): LogEntry => ({
    index,
    term: 1,
    timeMs: 0,
    kind: index === 4_804 ? "noop" : "entry",
    bytes: new TextEncoder().encode(`entry ${index}`),
  }));
  const consumer = sampleLease({ kind: "consumer", name: "mailer", offset: 4_800 });
  const acquire: LeaseClient["acquire"] = async () => ({ acquired: true, lease: consumer });
  const createConsumerFixture = (overrides: Partial<LeaseClient> = {}) =>
    createSupervisorFixture({ acquire, ...overrides }, entries);
  const consume = (supervisor: Supervisor) =>
    exitCodeOfRun(runConsumer(supervisor, "mailer", { ttlMs: TTL_MS, from: null }));

  it("tells the user if the cluster becomes unavailable while the consumer waits for new entries", async () => {
    let onUnavailable: unknown;
    const { time, supervisor } = createConsumerFixture({
      async *pages(options) {
        onUnavailable = options?.onUnavailable;
        yield pageOf([]);
        await new Promise(() => {});
      },
    });
    void consume(supervisor);
    await time.run(10);
    expect(onUnavailable).toBe(supervisor.dependencies.onUnavailable);
  });

  it("restarts instead of exiting if a second cluster with the same name appears", async () => {
    const { time, count, supervisor } = createConsumerFixture({
      async *pages() {
        yield pageOf([]);
        await new Promise<void>((resolve) => time.after(100, resolve));
        throw nameConflict();
      },
    });
    void consume(supervisor);
    await time.run(150);
    expect(count("acquire")).toBe(2);
  });

  it.each([
    ["continues after a trim if the leader has moved its offset", 8_999, [4_801, 9_000]],
    ["stops after a trim if the leader has not moved its offset", 4_800, [4_801]],
  ])("%s", async (_, offset, expectedStarts) => {
    const starts: number[] = [];
    const { time, supervisor } = createConsumerFixture({
      lease: async () => ({ ...consumer, offset }),
      async *pages(options) {
        const from = Number(options?.from);
        starts.push(from);
        yield pageOf([]);
        const details = { requestedIndex: from, firstIndex: 9_000 };
        if (from < details.firstIndex) throw new RaftError("TRIMMED", "trimmed", { details });
        await new Promise(() => {});
      },
    });
    const outcomes: string[] = [];
    void runConsumer(supervisor, "mailer", { ttlMs: TTL_MS, from: null }).then(({ type }) =>
      outcomes.push(type),
    );
    await time.run(100);
    expect(starts).toEqual(expectedStarts);
    expect(outcomes).toEqual(expectedStarts.length > 1 ? [] : ["unprocessed entries trimmed"]);
  });

  it("processes the entries in order, and retries an entry whose command failed", async () => {
    const { time, runs, messages, supervisor } = createConsumerFixture();
    void consume(supervisor);
    await time.run(10);
    runs[0]?.finish();
    await time.run(10);
    runs[1]?.finish({ exitCode: 1 });
    await time.run(900);
    expect(messages).toEqual([
      'Acquired the lock of consumer "mailer" (fencing token 4802). Starting at index 4801.',
      'warning: the command "./hold.sh" failed on entry 4803 (exit code 1); retrying in 1.0 s\n' +
        "  To skip this entry:\n      ./raft consume mailer --from 4804",
    ]);
    expect(runs.length).toBe(2);
    await time.run(200);
    runs[2]?.finish();
    await time.run(10);
    expect(runs.map(({ run }) => run.environment["RAFT_INDEX"])).toEqual([
      ...["4801", "4803"],
      ...["4803", "4805"],
    ]);
    expect(new TextDecoder().decode(runs[3]?.run.input ?? undefined)).toBe("entry 4805");
  });

  it("passes the time of the last successful lease renewal to the next command, even after renewals have failed", async () => {
    let isAvailable = true;
    const { time, runs, supervisor } = createConsumerFixture({
      renew: () => (isAvailable ? Promise.resolve(true) : Promise.reject(noResponse())),
    });
    void consume(supervisor);
    await time.run(600);
    isAvailable = false;
    await time.run(TTL_MS);
    runs[0]?.finish();
    await time.run(10);
    expect(runs[1]?.notifications).toEqual(["confirmed 500"]);
  });

  it("saves the position of the last completed entry if a signal interrupts a command", async () => {
    const { time, runs, calls, supervisor, signal } = createConsumerFixture();
    const code = consume(supervisor);
    await time.run(10);
    runs[0]?.finish();
    await time.run(10);
    signal();
    runs[1]?.finish({ exitCode: 0 });
    expect(await time.settled(code)).toBe(143);
    expect(calls.slice(-2).map((call) => call.replace(/^\d+ /, ""))).toEqual([
      "saveOffset 4801",
      "release",
    ]);
  });

  it("stops processing entries while it cannot save its log position", async () => {
    const { time, runs, supervisor } = createConsumerFixture({
      saveOffset: () => Promise.reject(noResponse()),
    });
    void consume(supervisor);
    await time.run(10);
    runs[0]?.finish();
    await time.run(2_500);
    runs[1]?.finish();
    await time.run(60_000);
    expect(runs.length).toBe(2);
  });

  it("skips a failing entry if an operator moves the consumer's position past that entry", async () => {
    let offset = 4_800;
    const { time, runs, supervisor } = createConsumerFixture({
      lease: async () => ({ ...consumer, offset }),
    });
    void consume(supervisor);
    // After six failures, the backoff before the next attempt is 32 s.
    for (let failures = 0; failures < 6; failures++) {
      await time.run(failures === 0 ? 10 : 500 * 2 ** failures + 10);
      runs[failures]?.finish({ exitCode: 1 });
    }
    await time.run(10);
    offset = 4_801;
    await time.run(1_100);
    const indexes = runs.map(({ run }) => run.environment["RAFT_INDEX"]);
    expect(indexes).toEqual([...Array<string>(6).fill("4801"), "4803"]);
  });

  it("lets an operator change the log position of a running consumer", async () => {
    const { time, calls, supervisor } = createSupervisorFixture({
      acquire: async () => ({ acquired: false, current: { ...consumer, token: 4_790 } }),
      leases: async () => [consumer],
    });
    await time.settled(moveConsumer(supervisor.dependencies.client, "mailer", 4_802));
    expect(calls).toEqual(["0 leases", "0 acquire", "0 saveOffset 4801"]);
  });
});
