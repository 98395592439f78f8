/** Tests how `raft verify` finds data directories, and which repairs it suggests. */

import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { formatDirectoryReport } from "../../../../src/backup/commands/verify.ts";
import { findNodesUnder } from "../../../../src/cli/host/data-search.ts";
import type { FileReport } from "../../../../src/storage/offline/verify.ts";
import { createNodeDirectory } from "../../../support/cli/node-directory.ts";
import { FRESH_IDENTITY } from "../../../support/storage/log-fixture.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

const root = temporaryDirectory("verify", afterAll);

describe("raft verify", () => {
  it("finds all data directories under the given path, even if they belong to several clusters", () => {
    for (const [cluster, id] of [
      ["g4", 1],
      ["g4", 2],
      ["g5", 1],
    ] as const)
      createNodeDirectory(join(root, cluster, String(id)), { cluster, id });
    const found = (path: string): readonly string[] =>
      findNodesUnder(path, null).map(({ cluster, id }) => `${cluster} ${id}`);
    expect(found(join(root, "g4", "2"))).toEqual(["g4 2"]);
    expect(found(join(root, "g4"))).toEqual(["g4 1", "g4 2"]);
    expect(found(root)).toEqual(["g4 1", "g4 2", "g5 1"]);
    expect(found(join(root, "none"))).toEqual([]);
  });

  const node = {
    id: 2,
    cluster: "g4",
    directory: "/data",
    origin: "user",
    dataDir: null,
    identity: null,
  } as const;
  const running = { ...node, state: "running here" as const, holder: null };
  const failedReport = { identity: null, isBackup: false, problem: null, ok: false };

  it("suggests stopping a running node whose identity file is corrupt", () => {
    const location = { firstIndex: null, lastIndex: null, entries: 0, offset: 0 };
    const files = [
      { file: "identity", state: "corrupt", reason: "bad checksum", ...location } as const,
    ];
    const report = { ...failedReport, problem: "unreadable", files } as const;
    expect(formatDirectoryReport(running, report, "./raft").split("\n").slice(-3)).toEqual([
      "  identity at byte 0: bad checksum",
      expect.stringMatching(/^Corruption found in the identity file.* cannot restart .*:$/),
      "    ./raft stop 2 --cluster g4",
    ]);
  });

  it("suggests restarting a running node if its log has corrupt entries", () => {
    const location = { firstIndex: 1, lastIndex: 5, entries: 5, offset: 9 };
    const files = [
      { file: "0000000001.log", state: "corrupt", reason: "bad checksum", ...location } as const,
    ];
    expect(formatDirectoryReport(running, { ...failedReport, files }, "./raft")).toMatch(
      /repairs them when it reads .* restart the node first.*:\n {4}\.\/raft log --node 2 --cluster g4$/,
    );
  });

  it("advises a repair if log entries are corrupt, but a node replacement if the term and vote are corrupt", () => {
    const file = { state: "corrupt", entries: 5, reason: "bad checksum", offset: 9 } as const;
    const corruptSegment = { ...file, file: "0000000001.log", firstIndex: 1, lastIndex: 5 };
    const corruptHardState = { ...file, file: "hardstate", firstIndex: null, lastIndex: null };
    const text = (files: readonly FileReport[], hasIdentity = false): string => {
      const identity = hasIdentity ? { ...FRESH_IDENTITY, id: 2, cluster: "g4" } : null;
      return formatDirectoryReport(
        { ...node, state: "stopped", holder: null },
        { ...failedReport, identity, files },
        "./raft",
      );
    };
    expect(text([corruptSegment])).toContain("when it reads them. Start the node");
    expect(text([corruptSegment, corruptHardState])).toContain("cannot start with this data");
    expect(text([corruptHardState])).toContain("./raft help operations replace-a-machine");
    expect(text([corruptSegment], true)).toContain(
      "make it read its log:\n    ./raft log --node 2 --cluster g4",
    );
  });
});
