/** Tests how the cluster ID is derived from the bootstrap record. */

import { describe, expect, it } from "vitest";
import { checksumSeed } from "../../../src/formats/record.ts";
import { clusterIdOf, canonicalBootstrapText } from "../../../src/formats/cluster-id.ts";
import { CLUSTER_ID, BOOTSTRAP_RECORD } from "../../support/storage/log-fixture.ts";

describe("clusterIdOf", () => {
  it("depends on the cluster name, but not on the order of the initial members", () => {
    const reversed = {
      ...BOOTSTRAP_RECORD,
      initialMembers: [...BOOTSTRAP_RECORD.initialMembers].reverse(),
    };
    expect(clusterIdOf(reversed)).toBe(CLUSTER_ID);
    expect(clusterIdOf({ ...BOOTSTRAP_RECORD, cluster: "g4" })).not.toBe(CLUSTER_ID);
    expect(canonicalBootstrapText(BOOTSTRAP_RECORD).split("\n")[0]).toBe("raft bootstrap 1");
    expect(checksumSeed(CLUSTER_ID)).not.toBe(checksumSeed("0".repeat(32)));
  });
});
