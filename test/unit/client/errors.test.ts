/** Tests the properties and messages of the errors that the client throws. */

import { inspect } from "node:util";
import { describe, expect, it } from "vitest";
import { RaftClient } from "../../../src/client/client.ts";
import { isRaftError, RaftError } from "../../../src/client/errors.ts";
import { generateKey } from "../../../src/npm/keys.ts";
import { createClientWithEntry, expectFailure } from "../../support/client/connect-client.ts";
import { InterceptedCluster } from "../../support/client/intercepted-cluster.ts";

describe("new RaftClient()", () => {
  it.each([[[]], [[{ cluster: "shop" }]]])("names RaftClient.connect (arguments: %j)", (args) => {
    expect(() => Reflect.construct(RaftClient, args)).toThrow("await RaftClient.connect()");
  });
});

describe("RaftError", () => {
  it("prints no details, but has them as a field and in its JSON", () => {
    const options = { details: { revision: 7, value: "large" }, hint: "h", advice: "a" };
    const error = new RaftError("COMPACTED", "failed", options as never);
    expect(inspect(error)).not.toContain("large");
    expect(error.details).toBe(options.details);
    expect(JSON.parse(JSON.stringify(error))).toEqual({
      ...{ name: "RaftError", code: "COMPACTED", summary: "failed", ...options },
      ...{ isRetryable: false, requestId: null },
    });
  });

  it("is recognized by another copy of the library", async () => {
    const path = "../../../src/client/errors.ts?copy";
    const copy = (await import(path)) as { RaftError: typeof RaftError };
    expect(copy.RaftError).not.toBe(RaftError);
    const error = new copy.RaftError("CLOSED", "closed");
    expect(error instanceof RaftError).toBe(true);
    expect([isRaftError(error, "CLOSED"), isRaftError(error, "ABORTED")]).toEqual([true, false]);
  });

  it("is not confused with a user's subclass, or with a foreign error of the same name", () => {
    class Subclass extends (RaftError as unknown as ErrorConstructor) {}
    expect(new Subclass() instanceof Subclass).toBe(true);
    expect(new RaftError("CLOSED", "closed") instanceof Subclass).toBe(false);
    expect(isRaftError(Object.assign(new Error("foreign"), { name: "RaftError" }))).toBe(false);
  });

  it("is not retryable if the client has been closed", async () => {
    const { cluster, client } = await createClientWithEntry("x");
    await client.close();
    const error = await expectFailure(cluster, client.send("y"));
    expect(error).toMatchObject({ code: "CLOSED", isRetryable: false });
  });

  it("mentions a possibly wrong cluster key in its full message, but not in its summary or advice", async () => {
    const cluster = new InterceptedCluster(3);
    await cluster.bootstrap();
    const client = await cluster.connect({ key: generateKey(cluster.key.cluster) });
    const error = await expectFailure(cluster, client.send("x"));
    expect(error.code).toBe("UNREACHABLE");
    expect(error.message).toMatch(/cluster key|no authentication/);
    expect(`${error.summary} ${error.advice}`).not.toContain("key");
  });

  it("names the other clusters that were discovered if its own is unreachable", async () => {
    const cluster = new InterceptedCluster(3);
    await cluster.bootstrap();
    const client = await cluster.connect({ key: generateKey("typo") });
    const error = await expectFailure(cluster, client.send("x"));
    expect(error.hint).toContain(`Other clusters were found: "${cluster.key.cluster}".`);
  });
});

describe("isRaftError", () => {
  it("accepts every RaftError and nothing else if no code is specified", () => {
    expect(isRaftError(new RaftError("BUSY", "busy"))).toBe(true);
    expect(isRaftError(new Error("busy"))).toBe(false);
  });
});
