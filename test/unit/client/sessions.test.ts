/** Many sessions over one client, against scripted nodes on virtual time: each has its own order
 *  and its own fate, and they share everything else. */

import { describe, expect, it } from "vitest";
import { RaftError } from "../../../src/client/errors.ts";
import type { AppendResult } from "../../../src/client/types.ts";
import { type FakeCluster } from "../../support/client/fake-cluster.ts";
import { createClient, createClientWithEntry } from "../../support/client/connect-client.ts";

const SESSION_COUNT = 50;

/** Returns the error code of an append, or "OK" if it succeeds. */
function codeOf(sent: Promise<AppendResult>): Promise<string> {
  return sent.then(
    () => "OK",
    (error: unknown) => (error instanceof RaftError ? error.code : String(error)),
  );
}

/** The entries of one session, in the order of the log. */
function entriesOf(cluster: FakeCluster, session: number): string[] {
  return cluster.committed().filter((text) => text.startsWith(`${session}:`));
}

describe("sessions of one client", () => {
  it("are a client of the cluster each, and the requests of one turn leave together", async () => {
    const { cluster, client } = await createClient();
    const sessions = Array.from({ length: SESSION_COUNT }, () => client.session());
    const all = sessions.map((session, position) => session.send(`${position}:0`));
    await cluster.time.settled(Promise.all(all));
    const appends = cluster.requests.filter(({ request }) => request.type === "append");
    expect(appends).toHaveLength(SESSION_COUNT);
    const clientIds = appends.map(({ request }) => request.type === "append" && request.clientId);
    expect(new Set(clientIds).size).toBe(SESSION_COUNT);
    const leaderQueries = cluster.requests.filter(({ request }) => request.type === "leader");
    expect(leaderQueries.length).toBeLessThan(SESSION_COUNT / 5);
    // The wire delays each by 1 to 2 ms.
    const times = appends.map(({ atMs }) => atMs);
    expect(Math.max(...times) - Math.min(...times)).toBeLessThan(1);
  });

  it("lose nothing, double nothing and keep each its order through loss, copies and a new leader", async () => {
    for (let seed = 1; seed <= 20; seed++) {
      const { cluster, client } = await createClient(3, 1, seed);
      cluster.loss = 0.1;
      cluster.duplication = 0.1;
      const all: Promise<AppendResult>[] = [];
      for (let session = 0; session < SESSION_COUNT; session++) {
        const writer = client.session();
        for (let position = 0; position < 20; position++)
          all.push(writer.send(`${session}:${position}`, { timeoutMs: 30_000 }));
      }
      await cluster.time.run(20);
      cluster.elect(2, 0);
      const results = await cluster.time.settled(Promise.all(all));
      // What was there already were their own copies.
      expect(results.filter(({ duplicate }) => duplicate)).toEqual([]);
      for (let session = 0; session < SESSION_COUNT; session++) {
        const expected = Array.from({ length: 20 }, (_, at) => `${session}:${at}`);
        expect(entriesOf(cluster, session), `seed ${seed}`).toEqual(expected);
      }
    }
  });

  it("fail each for itself: an unknown outcome in one holds up no other", async () => {
    const { cluster, client } = await createClient();
    const [first, second] = [client.session(), client.session()];
    await cluster.time.settled(Promise.all([first.send("1:0"), second.send("2:0")]));
    cluster.answer("append", ({ payloads }) =>
      new TextDecoder().decode(payloads).endsWith("1:1") ? "silence" : undefined,
    );
    const lost = codeOf(first.send("1:1", { timeoutMs: 500 }));
    for (let position = 1; position <= 5; position++)
      await cluster.time.settled(second.send(`2:${position}`, { timeoutMs: 100 }));
    expect(await cluster.time.settled(lost)).toBe("OUTCOME_UNKNOWN");
    await cluster.time.settled(first.send("1:2"));
    expect(entriesOf(cluster, 1)).toEqual(["1:0", "1:2"]);
    expect(entriesOf(cluster, 2)).toHaveLength(6);
  });

  it("that the cluster forgot begin anew, and those that it knows go on meanwhile", async () => {
    const { cluster, client } = await createClient();
    const [idle, busy] = [client.session(), client.session()];
    await cluster.time.settled(idle.send("1:0"));
    const { clientId = "" } = cluster.log.headers.at(-1) ?? {};
    await cluster.time.settled(busy.send("2:0"));
    cluster.evictSession(clientId, 15);
    const before = cluster.requests.length;
    await cluster.time.settled(Promise.all([idle.send("1:1"), busy.send("2:1")]));
    expect(cluster.committed()).toEqual(["1:0", "2:0", "2:1", "1:1"]);
    const laterRequests = cluster.requests.slice(before);
    // What was heard of the log until then may be too old as well.
    expect(laterRequests.filter(({ request }) => request.type === "append").length).toBeLessThan(5);
  });

  it("that the cluster forgot with several requests under way keep the order of the calls", async () => {
    for (let seed = 1; seed <= 50; seed++) {
      const { cluster, client } = await createClient(3, 1, seed);
      await cluster.time.settled(client.send("0"));
      cluster.evictSession(cluster.log.headers.at(-1)?.clientId ?? "", 15);
      const all: Promise<unknown>[] = [];
      for (const entry of ["1", "2", "3", "4", "5"]) {
        all.push(client.send(entry));
        await cluster.time.run(0.1);
      }
      await cluster.time.settled(Promise.all(all));
      expect(cluster.committed(), `seed ${seed}`).toEqual(["0", "1", "2", "3", "4", "5"]);
    }
  });

  it("close each for itself: what waits in it is rejected, the others go on", async () => {
    const { cluster, client } = await createClient();
    const [first, second] = [client.session(), client.session()];
    await cluster.time.settled(Promise.all([first.send("1:0"), second.send("2:0")]));
    cluster.node(1).receivesFromClient = false;
    const inFlight = codeOf(first.send("1:1"));
    await cluster.time.run(5);
    // Of this one nothing has left.
    const unsent = codeOf(first.send("1:2"));
    first.close();
    const codes = Promise.all([inFlight, unsent, codeOf(first.send("1:3"))]);
    expect(await cluster.time.settled(codes)).toEqual(["OUTCOME_UNKNOWN", "NO_RESPONSE", "CLOSED"]);
    cluster.node(1).receivesFromClient = true;
    await cluster.time.settled(second.send("2:1"));
    expect(cluster.committed().toSorted()).toEqual(["1:0", "2:0", "2:1"]);
    cluster.node(1).receivesFromClient = false;
    const last = codeOf(second.send("2:2"));
    await cluster.time.run(5);
    await client.close();
    expect(await last).toBe("OUTCOME_UNKNOWN");
    expect(await codeOf(second.send("2:3"))).toBe("CLOSED");
  });

  it("share what their client may hold: more is refused, and taken once there is room", async () => {
    const { cluster, client } = await createClientWithEntry("0:0");
    cluster.node(1).receivesFromClient = false;
    const entry = new Uint8Array(1 << 20);
    const sendLargeEntry = (): Promise<string> => codeOf(client.session().send(entry));
    const accepted = Array.from({ length: 64 }, sendLargeEntry);
    // Held as well when all of it is on its way.
    await cluster.time.run(100);
    expect(await cluster.time.settled(sendLargeEntry())).toBe("QUEUE_FULL");
    expect(await cluster.time.settled(sendLargeEntry())).toBe("QUEUE_FULL");
    cluster.node(1).receivesFromClient = true;
    expect(new Set(await cluster.time.settled(Promise.all(accepted)))).toEqual(new Set(["OK"]));
    expect(await cluster.time.settled(sendLargeEntry())).toBe("OK");
  });
});
