/**
 * Tests the table and the health summary of `raft status`.
 *
 * The recorded sessions in test/e2e show every cluster state. The diagnostics below the table are
 * tested in test/unit/diagnostics.
 */

import { stripVTControlCharacters, styleText } from "node:util";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { checkExitCode, formatStatus } from "../../../../src/cli/output/status-table.ts";
import { diagnoseStatus } from "../../../../src/client/status/diagnosis.ts";
import { statusJson } from "../../../../src/client/json.ts";
import type { ClusterStatus, NodeStatus } from "../../../../src/client/types.ts";
import { commandMessageContext } from "../../../../src/diagnostics/message-context.ts";
import type { ServiceReport } from "../../../../src/formats/status-report.ts";
import { suggestions, nodeStatus, clusterStatus } from "../../../support/cli/sample-data.ts";
import { nodeReportOf } from "../../../support/client/sample-messages.ts";
import { REPORT } from "../../../support/fuzz/sample-frames.ts";

const asLeader: Partial<NodeStatus> = { role: "leader", lag: null };

const FAILED_SERVICE: ServiceReport = {
  ...{ kind: "store", state: "down", restarts: 0, warnings: [] },
  checksUsers: undefined,
  ...{ address: null, problem: null, access: null, tls: null, stoppedAt: null, store: null },
};

const version = "1.0.0";
const healthy = clusterStatus([
  nodeStatus(1, { version, lastContactMs: 12, rttMs: 0.3, fsyncMs: 0.6 }),
  nodeStatus(2, { ...asLeader, version, fsyncMs: 0.5 }),
  nodeStatus(3, { version, lastContactMs: 31, rttMs: 0.2, fsyncMs: 0.7 }),
]);

function render(value: ClusterStatus, options: Parameters<typeof formatStatus>[3] = {}): string {
  const problems = diagnoseStatus(value, commandMessageContext(value.cluster, suggestions));
  return formatStatus(value, problems, suggestions, options);
}

describe("statusJson", () => {
  it("uses the documented field names and values in the JSON output of `raft status`", () => {
    const rows = [
      nodeStatus(1, { member: "none", role: "undiscovered", version: null }),
      nodeStatus(4, { member: "none", role: "non-member", version: "1.1.0" }),
    ];
    expect(
      statusJson(clusterStatus(rows, { bootstrapped: false, failureTolerance: 0 })),
    ).toMatchObject({
      auth: "none",
      bootstrapped: false,
      failureTolerance: 0,
      nodes: [
        { role: "undiscovered", version: null },
        { role: "non-member", version: "1.1.0" },
      ],
    });
  });
});

describe("raft status summary", () => {
  it("reports 'no quorum' if the leader reaches neither follower, and 'degraded' if it reaches one", () => {
    const changes = { healthy: false, leader: 1, reachableVoters: 1, failureTolerance: 0 };
    const withNode3 = (reachable: boolean): ClusterStatus => {
      const unreachable = { role: "unreachable" } as const;
      return clusterStatus(
        [
          nodeStatus(1, asLeader),
          nodeStatus(2, unreachable),
          nodeStatus(3, { ...unreachable, reachable }),
        ],
        changes,
      );
    };
    expect(render(withNode3(false))).toContain(
      `no quorum: cluster "raft" has 1 of 3 voters available from here, but needs 2\nThe reachable nodes cannot accept writes, but no acknowledged entry is lost.`,
    );
    expect(checkExitCode(withNode3(false))).toBe(4);
    expect(render(withNode3(true))).toContain(
      `degraded: cluster "raft" has 1 of 3 voters available and cannot tolerate a failure\nLeader: node 1`,
    );
  });

  it.each([
    ["has diverged", false, /\n\nNode 1 does not vote: .* only copy .*a restart can delete them/],
    ["has lost entries", true, /\n\nNode 2 has not responded/],
  ])("does not deny a loss without a leader if a log %s", (_, lostData, firstProblem) => {
    const votingDisabledReason = "its log differs";
    const rows = [
      nodeStatus(1, { votingDisabledReason, lostData }),
      nodeStatus(2, { role: "unreachable", reachable: false }),
      nodeStatus(3, {}),
    ];
    const health = { ...nodeReportOf(1).health!, diverged: !lostData };
    const reports = [nodeReportOf(1, { votingDisabledReason, health })];
    const text = render(clusterStatus(rows, { healthy: false, leader: null, reports }));
    expect(text).toMatch(/cannot accept writes\.\n/);
    expect(text.replaceAll(/\n +/g, " ")).toMatch(firstProblem);
  });

  it("does not say that no entry is lost if a member of a leaderless cluster runs without data", () => {
    const missing = [2, 3].map((id) => nodeStatus(id, { role: "unreachable", reachable: false }));
    const empty = nodeStatus(2, { member: "none", role: "non-member" });
    const changes = { healthy: false, leader: null, reachableVoters: 1 };
    const text = render(clusterStatus([nodeStatus(1, {}), ...missing, empty], changes));
    expect(text).toContain("cannot accept writes.");
  });

  it("prints the cause first, and its symptoms only if it is verbose", () => {
    const rows = [
      nodeStatus(1, asLeader),
      nodeStatus(2, {}),
      nodeStatus(3, { role: "unreachable" }),
    ];
    const warnings = [
      { type: "of a later release", text: "something new" },
      { type: "key mismatch", text: "the keys differ" },
    ];
    const reports = [1, 2].map((id) => ({ ...REPORT, id, warnings, services: [] }));
    const degraded = clusterStatus(rows, { healthy: false, leader: 1, reports });
    expect(render(degraded)).toMatch(
      /\n\nNode 1 \(like node 2\) reports: the keys differ\.\nTo see \d more problems, run '.* status --verbose --cluster raft'\.$/,
    );
    expect(render(degraded, { isVerbose: true })).toMatch(
      /keys differ[^]*Node 3 [^]*something new/,
    );
  });

  it.each([
    [false, true],
    [true, false],
  ])(
    "warns that the unreachable nodes may still have a leader, unless they are known to be stopped (stopped: %s)",
    (stopped, warns) => {
      const unreachable = { role: "unreachable", reachable: false, stopped } as const;
      const changes = { healthy: false, leader: null, reachableVoters: 1, failureTolerance: 0 };
      const text = render(
        clusterStatus(
          [nodeStatus(1, {}), nodeStatus(2, unreachable), nodeStatus(3, unreachable)],
          changes,
        ),
      );
      expect(text.includes("the unreachable nodes may still have a leader")).toBe(warns);
    },
  );

  it.each([
    [3, true, "and cannot tolerate a failure"],
    [5, true, "and can tolerate 1 failure"],
    [3, false, "but a service is down"],
  ])(
    "ends the verdict on %i voters with a failed service (full disk: %s) in '%s'",
    (voters, diskFull, ending) => {
      const rows = Array.from({ length: voters }, (_, at) =>
        nodeStatus(at + 1, at === 1 ? asLeader : { diskFull: diskFull && at === 0 }),
      );
      const services = [FAILED_SERVICE];
      const failureTolerance = (voters - 1) / 2 - Number(diskFull);
      const reports = [{ ...REPORT, id: 1, services }];
      const changes = {
        healthy: false,
        voters,
        reachableVoters: voters,
        failureTolerance,
        reports,
      };
      expect(render(clusterStatus(rows, changes))).toContain(`voters available ${ending}\n`);
    },
  );

  it("counts a new member that is still catching up as an unavailable voter", () => {
    const joining = nodeStatus(4, { member: "joining", role: "non-member" });
    const text = render(clusterStatus([...healthy.nodes, joining], { healthy: false }));
    expect(text).toMatch(/^ 4 {2}joining /m);
    expect(text).toMatch(
      /^degraded: .* 3 of 4 voters available and can tolerate 1 failure\nLeader: node 2, elected 7 min ago\./m,
    );
  });
});

describe("raft status table", () => {
  it("shows the version of each node, and a dash if the node does not report one", () => {
    const rows = [
      nodeStatus(1, { version: "1.0.0" }),
      nodeStatus(2, { ...asLeader, version: "1.1.0" }),
      nodeStatus(3, { role: "unreachable", version: null }),
    ];
    const [header = "", ...lines] = render(clusterStatus(rows)).split("\n").slice(0, 4);
    const versions = lines.map((line) => line.slice(header.indexOf("VERSION")).split(" ")[0]);
    expect(versions).toEqual(["1.0.0", "1.1.0", "-"]);
  });

  it.each([
    ["", 42, "TERM LAST COMMIT LAG CONTACT VERSION"],
    [" after a restore", 179_871_234_567_890, "TERM LAST LAG CONTACT VERSION"],
  ])("shows TERM, CONTACT and VERSION in 80 columns if a node fails%s", (_, index, titles) => {
    const fields = { lastIndex: index, commitIndex: index, host: "lab-07.university.example" };
    const rows = [
      nodeStatus(1, fields),
      nodeStatus(2, { ...fields, ...asLeader }),
      nodeStatus(3, { ...fields, role: "unreachable", lastContactMs: 5_000 }),
    ];
    const [header = ""] = render(clusterStatus(rows), { columns: 80 }).split("\n");
    expect(header.replaceAll(/ +/g, " ")).toBe(`ID ROLE ${titles} HOST`);
  });

  it("omits the less important columns on a narrow terminal, so that no row wraps", () => {
    const narrow = (columns: number, value = healthy): readonly string[] =>
      render(value, { columns }).split("\n").slice(0, 4);
    expect(narrow(80)).toEqual([
      "ID  ROLE      TERM  LAST  COMMIT  LAG  CONTACT  VERSION  ADDRESS        HOST",
      " 1  follower     1    42      42    0     12ms  1.0.0    10.0.0.7:7401  lab-07",
      " 2  leader       1    42      42    -        -  1.0.0    10.0.0.8:7402  lab-08",
      " 3  follower     1    42      42    0     31ms  1.0.0    10.0.0.9:7403  lab-09",
    ]);
    expect(narrow(65)[0]).toBe("ID  ROLE      TERM  LAST  COMMIT  LAG  CONTACT  VERSION  HOST");
    expect(narrow(40)[0]).toBe("ID  ROLE      TERM  LAST  LAG  HOST");
    expect(narrow(100).join("\n")).toBe(render(healthy).split("\n").slice(0, 4).join("\n"));
    const host = "lab-with-a-very-long-name.faculty.university.example";
    const long = clusterStatus(healthy.nodes.map((node) => ({ ...node, host })));
    for (const columns of [40, 60, 80, 90])
      expect(Math.max(...narrow(columns, long).map((line) => line.length))).toBe(columns);
  });

  it("counts a wide character as two columns", () => {
    const wide = healthy.nodes.map((node) => ({ ...node, host: "研究室".repeat(20) }));
    const widths = render(clusterStatus(wide))
      .split("\n")
      .slice(0, 4)
      .map((line) => Bun.stringWidth(line));
    expect(Math.max(...widths)).toBeLessThanOrEqual(110);
  });

  it("prints the same text with and without color", () => {
    const plain = render(healthy);
    vi.stubEnv("FORCE_COLOR", "1");
    onTestFinished(() => void vi.unstubAllEnvs());
    expect(render(healthy)).toContain(styleText("green", "leader"));
    expect(stripVTControlCharacters(render(healthy))).toBe(plain);
  });
});

describe("the last complete backup in the status", () => {
  it.each([
    [{ ageMs: 3 * 86_400_000 }, /^Last complete backup: 3 days ago\.$/m],
    [{ ageMs: -5_000 }, /^Last complete backup: 0 ms ago\.$/m],
    [{ ageMs: -2 * 86_400_000 }, /^Last complete backup: dated 2 days in the future, .* wrong\.$/m],
  ])("describes %o", (changes, text) => {
    const lastBackup = { timeMs: 1, inherited: false, ...changes };
    expect(render({ ...healthy, lastBackup })).toMatch(text);
  });
});
