/** Tests the errors of calls that end because the caller aborts them or closes the client. */

import { describe, expect, it, vi } from "vitest";
import type { RaftClient } from "../../../src/client/client.ts";
import type { CallOptions } from "../../../src/client/options.ts";
import type { Session } from "../../../src/client/session.ts";
import {
  createClient,
  createClientWithEntry,
  expectFailure,
} from "../../support/client/connect-client.ts";
import type { InterceptedCluster } from "../../support/client/intercepted-cluster.ts";
import { JOURNAL } from "../../support/simulator/journal-fixture.ts";

/** The objects through which a test can end a pending `send`. */
interface Handles {
  readonly client: RaftClient;
  readonly session: Session;
  readonly controller: AbortController;
}

describe.each<[event: string, code: string, interrupt: (handles: Handles) => unknown]>([
  ["the client was closed", "CLOSED", ({ client }) => client.close()],
  ["the session was closed", "CLOSED", ({ session }) => session.close()],
  ["the call was aborted", "ABORTED", ({ controller }) => controller.abort()],
])("a pending send after %s", (event, code, interrupt) => {
  /**
   * Starts a call that is never confirmed, interrupts it after `afterMs`, and returns its error.
   */
  async function interruptSend(afterMs: number | null, requestId?: string) {
    const { cluster, client } = await createClientWithEntry("before");
    cluster.confirmationDelayMs = 60_000;
    const [session, controller] = [client.session(), new AbortController()];
    const sent = session.send("x", { signal: controller.signal, requestId });
    if (afterMs !== null) await cluster.runFor(afterMs);
    interrupt({ client, session, controller });
    return expectFailure(cluster, sent);
  }

  it(`fails with ${code} if the entry was not sent`, async () => {
    expect(await interruptSend(null)).toMatchObject({
      code,
      isRetryable: false,
      summary: `the entry was not appended: ${event}`,
      hint: null,
    });
  });

  it("keeps the caller's request ID, because an earlier call may have appended the entry", async () => {
    expect(await interruptSend(null, "order-17")).toMatchObject({
      code,
      requestId: "order-17",
      summary: `the entry was not appended by this attempt: ${event}`,
      advice: expect.stringContaining("same request ID"),
    });
  });

  it("fails with OUTCOME_UNKNOWN if the entry was sent", async () => {
    expect(await interruptSend(100)).toMatchObject({
      code: "OUTCOME_UNKNOWN",
      requestId: expect.any(String),
      summary: `outcome unknown: the entry was sent to node 1, which had not confirmed the request when ${event}`,
    });
  });
});

describe("other pending calls after the client was closed", () => {
  it.each<[string, (client: RaftClient) => Promise<unknown>]>([
    ["status", (client) => client.status({ timeoutMs: Infinity })],
    ["leader", (client) => client.leader({ wait: true, timeoutMs: Infinity })],
    ["locks", (client) => client.locks()],
    ["log", (client) => client.log().next()],
    ["follow", (client) => client.follow().next()],
  ])("%s fails with CLOSED", async (_, call) => {
    const { cluster, client } = await createClient(1);
    cluster.machine(1).kill();
    const pending = call(client);
    cluster.after(100, () => void client.close());
    expect(await expectFailure(cluster, pending)).toMatchObject({ code: "CLOSED", hint: null });
  });

  it("does not blame a healthy leader for a long poll that was still waiting", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    const pending = client.follow({ from: 3 }).next();
    cluster.after(990, () => void client.close());
    expect(await expectFailure(cluster, pending)).toMatchObject({ code: "CLOSED", hint: null });
  });

  it("reports a change that was already sent as OUTCOME_UNKNOWN", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    cluster.intercept("trim", () => "drop");
    const pending = client.trim(1);
    cluster.after(100, () => void client.close());
    expect(await expectFailure(cluster, pending)).toMatchObject({
      code: "OUTCOME_UNKNOWN",
      summary: expect.stringContaining("when the client was closed"),
    });
  });
});

/**
 * Returns options with which only an abort after `afterMs` can end a call that gets no response.
 */
function abortAfter(cluster: InterceptedCluster, afterMs: number): CallOptions {
  const controller = new AbortController();
  cluster.after(afterMs, () => controller.abort());
  return { signal: controller.signal, timeoutMs: Infinity };
}

describe.each<[string, (client: RaftClient, options: CallOptions) => Promise<unknown>]>([
  ["entry", (client, { signal }) => client.entry(2, { signal })],
  ["replicate", (client, options) => client.replicate("journal", JOURNAL, options)],
  ["status", (client, options) => client.status(options)],
  ["leader", (client, options) => client.leader({ wait: true, ...options })],
  ["members", (client, options) => client.members(options)],
  ["retention", (client, options) => client.retention(options)],
  ["trim", (client, options) => client.trim(2, options)],
  ["removeMember", (client, options) => client.removeMember(3, options)],
  ["stopNode", (client, options) => client.stopNode(3, options)],
  ["transferLeadership", (client, options) => client.transferLeadership(2, options)],
  ["kv.clear", (client, options) => client.kv.clear(options)],
])("an aborted call of %s", (_, call) => {
  it("fails with ABORTED and sends nothing if its signal was already aborted", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    cluster.requests.length = 0;
    const error = await expectFailure(cluster, call(client, { signal: AbortSignal.abort() }));
    expect([error.code, cluster.requests]).toEqual(["ABORTED", []]);
  });

  it("fails with ABORTED soon after the abort if no node responds", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    for (const machine of cluster.machines.values()) machine.kill();
    const startedMs = cluster.nowMs;
    const error = await expectFailure(cluster, call(client, abortAfter(cluster, 1_000)));
    expect(error.code).toBe("ABORTED");
    expect(cluster.nowMs - startedMs).toBeLessThan(1_100);
  });
});

describe("an aborted administrative change", () => {
  it("fails with OUTCOME_UNKNOWN if it was sent", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    cluster.intercept("trim", () => "drop");
    const { signal } = abortAfter(cluster, 100);
    expect(await expectFailure(cluster, client.trim(1, { signal }))).toMatchObject({
      code: "OUTCOME_UNKNOWN",
      summary: expect.stringContaining("when the call was aborted"),
    });
  });

  it("fails with OUTCOME_UNKNOWN if the leader has accepted a transfer", async () => {
    const { cluster, client } = await createClientWithEntry("before");
    cluster.intercept("transfer", () => ({ type: "done", text: "", configuration: null }));
    const transfer = client.transferLeadership(2, abortAfter(cluster, 100));
    expect((await expectFailure(cluster, transfer)).code).toBe("OUTCOME_UNKNOWN");
  });
});

describe("an aborted call of a replica", () => {
  async function createReplica() {
    const { cluster, client } = await createClient();
    const replica = await cluster.settled(client.replicate("journal", JOURNAL));
    const lines = () => cluster.settled(replica.read((state) => [...state.lines]));
    return { cluster, client, replica, lines };
  }

  it("fails with ABORTED, and never applies the command, if it was not sent", async () => {
    const { cluster, replica, lines } = await createReplica();
    const controller = new AbortController();
    const aborted = replica.propose("aborted", { signal: controller.signal });
    const other = replica.propose("other");
    controller.abort();
    expect((await expectFailure(cluster, aborted)).code).toBe("ABORTED");
    expect(await cluster.settled(other)).toBe(1);
    expect(await lines()).toEqual(["other"]);
  });

  it("fails with OUTCOME_UNKNOWN if the command was sent", async () => {
    const { cluster, replica } = await createReplica();
    cluster.intercept("append", () => "drop");
    const aborted = replica.propose("aborted", abortAfter(cluster, 100));
    const other = replica.propose("other");
    expect(await expectFailure(cluster, aborted)).toMatchObject({
      code: "OUTCOME_UNKNOWN",
      requestId: null,
      summary: expect.stringContaining("when the call was aborted"),
    });
    cluster.stopIntercepting();
    expect(await cluster.settled(other)).toBe(2);
  });

  it("ends while the replica lags, and leaves the replica running", async () => {
    const { cluster, replica, lines } = await createReplica();
    cluster.intercept("read", () => "drop");
    await cluster.runFor(2_000);
    const proposed = replica.propose("a", abortAfter(cluster, 100));
    expect(await expectFailure(cluster, proposed)).toMatchObject({
      code: "OUTCOME_UNKNOWN",
      summary: expect.stringMatching(/committed at index 2.*the call was aborted/),
    });
    const read = replica.read(() => 0, abortAfter(cluster, 100));
    expect((await expectFailure(cluster, read)).code).toBe("ABORTED");
    cluster.stopIntercepting();
    expect(await lines()).toEqual(["a"]);
  });

  it("stops a replica that is still starting, but not one that has started", async () => {
    const { cluster, client } = await createClientWithEntry('journal "a"');
    cluster.intercept("read", () => "drop");
    const apply = vi.fn(JOURNAL.apply);
    const starting = client.replicate("journal", { ...JOURNAL, apply }, abortAfter(cluster, 100));
    expect((await expectFailure(cluster, starting)).code).toBe("ABORTED");
    cluster.stopIntercepting();
    const replica = await cluster.settled(
      client.replicate("journal", JOURNAL, abortAfter(cluster, 1_000)),
    );
    await cluster.runFor(5_000);
    expect(await cluster.settled(replica.propose("b"))).toBe(2);
    expect(apply).not.toHaveBeenCalled();
  });
});
