/** Tests what a gateway serves without the newest key during a key rotation. */

import { describe, expect, it } from "vitest";
import { RaftError } from "../../../src/client/errors.ts";
import type { ClusterStatus } from "../../../src/client/types.ts";
import { ClusterKeyRequirement } from "../../../src/http/cluster-key-requirement.ts";
import { fingerprintOf, withPreviousKey } from "../../../src/network/transport/key.ts";
import { KEY_A, KEY_B } from "../../support/service/certificates.ts";
import { stub } from "../../support/stub.ts";

type Reports = readonly { readonly auth: "none" | "key"; readonly isInsecure?: boolean }[];

/**
 * Returns a function that lists the operations that need no key on the machine `host`, after the
 * nodes have sent these reports, or none. Members have 10.0.0.1 to 3, and a non-member 10.0.0.5.
 */
function setUp(host: string): (reports: Reports | null) => Promise<readonly string[]> {
  const nodes = [
    { member: "voter", reachable: true, address: { host: "10.0.0.1" } },
    {
      member: "voter",
      reachable: false,
      lastContactMs: 29 * 60_000,
      address: { host: "10.0.0.2" },
    },
    {
      member: "voter",
      reachable: false,
      lastContactMs: 31 * 60_000,
      address: { host: "10.0.0.3" },
    },
    { member: "none", reachable: true, address: { host: "10.0.0.5" } },
  ] as const;
  let reports: Reports | null = null;
  let nowMs = 0;
  const status = (): Promise<ClusterStatus> =>
    reports === null
      ? Promise.reject(new RaftError("NO_RESPONSE", "no node responds"))
      : Promise.resolve(stub<ClusterStatus>({ nodes, reports }));
  const requirement = new ClusterKeyRequirement({ status }, () => [host], {
    monotonicMs: () => nowMs,
  });
  return async (next) => {
    reports = next;
    nowMs += 2_000;
    const operations = ["append", "data"] as const;
    const results = await Promise.all(operations.map((each) => requirement.isOptionalFor(each)));
    return operations.filter((_, at) => results[at]);
  };
}

describe("ClusterKeyRequirement", () => {
  it("opens a member's machine only while the nodes answer that they need no key", async () => {
    const optionalAfter = setUp("10.0.0.1");
    expect(await optionalAfter(null)).toEqual([]);
    expect(await optionalAfter([{ auth: "none" }])).toEqual(["append", "data"]);
    expect(await optionalAfter(null)).toEqual([]);
  });

  it("stays closed once any node has required the key", async () => {
    const optionalAfter = setUp("10.0.0.1");
    expect(await optionalAfter([{ auth: "none" }, { auth: "key" }])).toEqual([]);
    expect(await optionalAfter([{ auth: "none" }])).toEqual([]);
  });

  it("opens the data on an absent member's machine only for 30 minutes", async () => {
    expect(await setUp("10.0.0.2")([{ auth: "none" }])).toEqual(["append", "data"]);
    expect(await setUp("10.0.0.3")([{ auth: "none" }])).toEqual(["append"]);
  });

  it("opens only appends on a machine without a member, unless a node has --insecure", async () => {
    const optionalAfter = setUp("10.0.0.5");
    expect(await optionalAfter([{ auth: "none" }])).toEqual(["append"]);
    expect(await optionalAfter([{ auth: "none", isInsecure: true }])).toEqual(["append", "data"]);
  });
});

describe("ClusterKeyRequirement.withoutDroppedKey", () => {
  const ROTATING = withPreviousKey(KEY_B, KEY_A);
  const [a, b] = [fingerprintOf(KEY_A), fingerprintOf(KEY_B)];
  const reportOf = (current: string, previous: string | null, state = "member") => ({
    state,
    keys: { current, previous },
  });

  /** Returns a function that tells whether a gateway accepts key A after these reports, or none. */
  function setUpGateway() {
    let reports: readonly unknown[] | null = null;
    let nowMs = 0;
    const status = (): Promise<ClusterStatus> =>
      reports === null
        ? Promise.reject(new RaftError("NO_RESPONSE", "no node responds"))
        : Promise.resolve({ reports } as ClusterStatus);
    const requirement = new ClusterKeyRequirement({ status }, () => [], {
      monotonicMs: () => nowMs,
    });
    const acceptsAfter = async (next: typeof reports): Promise<boolean> => {
      reports = next;
      nowMs += 2_000;
      return (await requirement.withoutDroppedKey(ROTATING)).previous !== null;
    };
    return { requirement, acceptsAfter };
  }

  it("accepts the previous key from the first response of a member, also through an outage", async () => {
    const { acceptsAfter } = setUpGateway();
    expect(await acceptsAfter(null)).toBe(false);
    expect(await acceptsAfter([reportOf(b, a, "waiting")])).toBe(false);
    expect(await acceptsAfter([reportOf(a, null), reportOf(b, a)])).toBe(true);
    expect(await acceptsAfter(null)).toBe(true);
  });

  it("keeps accepting its key if a rotation starts while no node responds", async () => {
    const { requirement, acceptsAfter } = setUpGateway();
    expect(await requirement.withoutDroppedKey(KEY_A)).toBe(KEY_A);
    expect(await acceptsAfter(null)).toBe(true);
  });

  it.each([
    ["has finished the rotation", reportOf(b, null)],
    ["has begun the next rotation", reportOf("0badcafe", b)],
  ])("drops the previous key permanently once a member %s", async (_, report) => {
    const { acceptsAfter } = setUpGateway();
    expect(await acceptsAfter([reportOf(b, a)])).toBe(true);
    expect(await acceptsAfter([reportOf(b, a), report])).toBe(false);
    expect(await acceptsAfter([reportOf(b, a)])).toBe(false);
  });
});
