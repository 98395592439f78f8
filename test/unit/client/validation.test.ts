/** Tests that the client rejects invalid arguments with a clear error. */

import { describe, expect, it } from "vitest";
import { RaftClient } from "../../../src/client/client.ts";
import { unauthenticatedKey } from "../../../src/network/transport/key.ts";
import { createClientWithEntry } from "../../support/client/connect-client.ts";
import { InterceptedCluster } from "../../support/client/intercepted-cluster.ts";

/** Passes a value that the type checker would reject, as a JavaScript caller can. */
const untyped = (value: unknown): never => value as never;

const INVALID_CALLS: readonly [argument: string, call: (client: RaftClient) => unknown][] = [
  ["entries", (client) => client.send(untyped({ a: 1 }))],
  ["entries", (client) => client.session().send(untyped(["a", 1]))],
  ["options", (client) => client.send("a", untyped(null))],
  ["options.ifLast", (client) => client.send("a", { ifLast: -1 })],
  ["options.lock", (client) => client.kv.put("a", "b", { lock: { name: "vip", token: 0 } })],
  ["options.from", (client) => client.log({ from: 1.5 })],
  ["options.signal", (client) => client.follow({ signal: untyped({}) })],
  ["options.node", (client) => client.pages({ node: 1_000 })],
  ["index", (client) => client.entry(untyped("7"))],
  ["options.timeoutMs", (client) => client.status({ timeoutMs: Number.NaN })],
  ["options.wait", (client) => client.leader({ wait: untyped("yes") })],
  ["id", (client) => client.stopNode(0)],
  ["to", (client) => client.transferLeadership(untyped("2"))],
  ["policy.ageMs", (client) => client.setRetention(untyped({ bytes: 1e6 }))],
  ["firstEntry", (client) => client.trim(-1)],
  ["id", (client) => client.addMember(untyped(undefined))],
  ["id", (client) => client.removeMember(1_000)],
  ["name", (client) => client.withLock("a\n", () => {})],
  ["name", (client) => client.withLock("a/b", () => {})],
  ["callback", (client) => client.withLock("vip", untyped({ ttlMs: 5_000 }))],
  ["options.ttlMs", (client) => client.withLock("vip", () => {}, { ttlMs: 4_999 })],
  ["options.waitMs", (client) => client.withLock("vip", () => {}, { waitMs: -1 })],
];

describe("RaftClient argument validation", () => {
  it.each(INVALID_CALLS)(
    "rejects an invalid argument and names it in the error: %s",
    async (argument, call) => {
      const client = await new InterceptedCluster(0).connect();
      await expect(async () => call(client)).rejects.toMatchObject({
        code: "INVALID_ARGUMENT",
        isRetryable: false,
        message: expect.stringContaining(`invalid argument: ${argument} must be `),
      });
    },
  );

  it("states the expected value and the actual value in the error message", async () => {
    const client = await new InterceptedCluster(0).connect();
    await expect(client.stopNode(untyped("2"))).rejects.toThrow(
      'invalid argument: id must be an integer from 1 to 999, but is "2"',
    );
  });

  it.each([
    null,
    { cluster: "two words" },
    { keyFile: "" },
    { key: unauthenticatedKey("demo"), keyFile: "raft.key" },
    { key: unauthenticatedKey("demo"), cluster: "other" },
    { key: "secret" },
    { key: unauthenticatedKey("demo"), peers: "lab-07" },
    { key: unauthenticatedKey("demo"), peers: ["lab-07:99999"] },
  ])("refuses to connect with invalid options (case %#)", async (options) => {
    await expect(RaftClient.connect(untyped(options))).rejects.toMatchObject({
      code: "INVALID_ARGUMENT",
    });
  });

  it.each<[string, (client: RaftClient) => unknown]>([
    [
      'options has the unknown property "dryrun"\nDid you mean "dryRun"?',
      (client) => client.setRetention({ bytes: 1, ageMs: null }, untyped({ dryrun: true })),
    ],
    ['Did you mean "ifLast"?', (client) => client.send("a", untyped({ iflast: 1 }))],
    ['Did you mean "from"?', (client) => client.log(untyped({ form: 2 }))],
    ["Valid properties: timeoutMs, signal.", (client) => client.status(untyped({ toString: 1 }))],
  ])("rejects an unknown option without sending a request (%#)", async (message, call) => {
    const { cluster, client } = await createClientWithEntry("before");
    cluster.requests.length = 0;
    await expect(cluster.settled((async () => call(client))())).rejects.toMatchObject({
      code: "INVALID_ARGUMENT",
      message: expect.stringContaining(message),
    });
    expect(cluster.requests).toEqual([]);
  });

  it.each<[string, (client: RaftClient) => unknown]>([
    ["but is an instance of ArrayBuffer", (client) => client.send(untyped(new ArrayBuffer(1)))],
    ["but is an array whose element 1 is 7", (client) => client.send(untyped(["a", 7]))],
    [
      "options must be an object, but is an instance of Promise",
      (client) => client.log(untyped(Promise.resolve({}))),
    ],
  ])("says what is wrong with an invalid value in the error message: %s", async (message, call) => {
    const client = await new InterceptedCluster(0).connect();
    await expect(async () => call(client)).rejects.toThrow(message);
  });
});
