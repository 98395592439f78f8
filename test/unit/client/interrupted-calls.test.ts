/** Tests the errors of calls that end because the caller aborts them or closes the client. */

import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../../src/client/client.ts";
import type { Session } from "../../../src/client/session.ts";
import {
  createClient,
  createClientWithEntry,
  expectFailure,
} from "../../support/client/connect-client.ts";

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
  /** Starts a call that is never confirmed, interrupts it after `afterMs`, and returns its
   *  error. */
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
