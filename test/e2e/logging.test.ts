/** The logs of real processes: their formats, and what an operator can learn from them. */

import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { type RunningProcess, until, createFixture } from "../support/e2e/cluster-fixture.ts";

const JSON_LOGS = { env: { RAFT_LOG_FORMAT: "json", RAFT_TIMEOUT: "30s" } };
const hasJq = spawnSync("jq", ["--version"]).status === 0;

type LogEvent = Readonly<Record<string, unknown>>;

/** Parses lines, each of which must be a JSON object with the common fields. */
function parseEvents(lines: readonly string[]): readonly LogEvent[] {
  return lines.map((line) => {
    const logged = JSON.parse(line) as LogEvent;
    const common = ["time", "level", "event", "node", "cluster", "message"];
    expect(Object.keys(logged).slice(0, common.length)).toEqual(common);
    expect(logged["time"]).toMatch(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/);
    return logged;
  });
}

function eventsOf(running: RunningProcess): readonly unknown[] {
  return parseEvents(running.lines).map(({ event }) => event);
}

function waitForEvent(running: RunningProcess, name: string, term?: number): Promise<LogEvent> {
  const find = () =>
    parseEvents(running.lines).find(
      (logged) => logged["event"] === name && (term === undefined || logged["term"] === term),
    );
  return until(() => `${name} in:\n${running.lines.join("\n")}`, find);
}

describe("JSON logs", () => {
  it("record the main events of an incident, such as a crash, an election and the loss of the quorum", async ({
    skip,
  }) => {
    const fixture = createFixture(JSON_LOGS);
    await fixture.bootstrap(3, "--election-timeout", "600ms");
    const first = await fixture.leader();
    await fixture.node(first.id).kill();
    const second = await fixture.leader(first.term);
    const leader = fixture.node(second.id);
    const elected = await waitForEvent(leader, "leader.elected", second.term);
    expect(elected).toMatchObject({ level: "info", leader: second.id });

    // Only a leader reports this, and a new one first waits for responses.
    expect(await waitForEvent(leader, "peer.unreachable")).toMatchObject({ peer: first.id });

    const third = fixture.ids.find((id) => id !== first.id && id !== second.id) ?? 0;
    await fixture.mustRun(["stop", `${third}`]);
    await fixture.node(third).exited;
    const lost = await waitForEvent(leader, "quorum.lost");
    expect(lost).toMatchObject({ level: "error", node: second.id, quorum: 2, voters: 3 });

    const [crashed, stopped] = [fixture.restart(first.id), fixture.restart(third)];
    await fixture.waitUntilHealthy();
    expect(await waitForEvent(leader, "quorum.restored")).toMatchObject({
      cluster: fixture.cluster,
    });
    expect(eventsOf(crashed)).toContain("node.unclean_shutdown");
    expect(eventsOf(stopped)).not.toContain("node.unclean_shutdown");

    const [, removed = 0, remaining = 0] = await fixture.roles();
    await fixture.mustRun(["members", "remove", `${removed}`]);
    const { message } = await waitForEvent(fixture.node(remaining), "member.list_changed");
    expect(message).toMatch(/^committed a new configuration at index \d+: voters \d and \d$/);
    const all = () => parseEvents(fixture.starts.flatMap(({ running }) => running.lines));
    await until("the removal is logged", () =>
      all().some(({ event }) => event === "member.removed"),
    );
    const caller = {
      by: expect.stringMatching(/^\S+@\S+$/),
      byAddress: expect.stringMatching(/^127\.0\.0\.1:\d+$/),
    };
    expect(all().filter((logged) => "by" in logged)).toEqual(
      expect.arrayContaining([
        expect.objectContaining({ event: "node.stop_requested", node: third, ...caller }),
        expect.objectContaining({ event: "member.removed", member: removed, ...caller }),
      ]),
    );

    if (!hasJq) {
      console.warn("skipped: the examples of the logging guide (jq is not installed)");
      skip();
    }
    for (const [i, { running }] of fixture.starts.entries())
      writeFileSync(join(fixture.directory, `${i}.log`), `${running.lines.join("\n")}\n`);
    const guide = readFileSync(new URL("../../src/docs/logging.md", import.meta.url), "utf8");
    const run = (line: string) =>
      spawnSync("sh", ["-c", line], { cwd: fixture.directory, encoding: "utf8" }).stdout;
    expect(guide.match(/^jq [^]*?\*\.log.*/gm)?.map(run)).toEqual([
      expect.stringMatching(/quorum\.lost[^]*node\.unclean_shutdown[^]*member\.removed/),
      expect.stringContaining(`term ${second.term}: node ${second.id}\n`),
      expect.stringMatching(/leader\.elected[^]*quorum\.lost[^]*quorum\.restored.*"durationMs"/),
      expect.stringContaining(`removed node ${removed} from the cluster`),
    ]);
  });

  it("name the user who changed the retention policy, trimmed the log or made a rejected request", async () => {
    const fixture = createFixture(JSON_LOGS);
    await fixture.bootstrap(1);
    const node = fixture.node(1);
    await fixture.mustRun(["send", "a", "b", "c"]);
    await fixture.mustRun(["trim", "--before", "3", "--yes"]);
    await fixture.mustRun(["retention", "30GB", "--yes"]);
    await fixture.run(["transfer-leader"]);
    const by = expect.stringMatching(/^\S+@\S+$/);
    expect(await waitForEvent(node, "log.trimmed")).toMatchObject({ by, firstIndex: 3 });
    expect(await waitForEvent(node, "retention.changed")).toMatchObject({ by, maxBytes: 30e9 });
    const { stderr } = await fixture.run(["retention", "7d"]);
    expect(stderr).toContain("note: the new policy removes the current size limit of 30 GB");
    const changes = () =>
      parseEvents(node.lines).filter(({ event }) => event === "retention.changed");
    expect(await until("the second policy is logged", () => changes()[1])).toMatchObject({
      maxBytes: null,
      previousMaxBytes: 30e9,
      previousMaxAgeMs: null,
    });
    const rejected = await waitForEvent(node, "admin.rejected");
    expect(rejected).toMatchObject({ by, level: "warn", action: "leader.transfer_requested" });

    await fixture.mustRun(["stop", "1", "--kill"]);
    await node.exited;
    const unclean = await waitForEvent(fixture.restart(1), "node.unclean_shutdown");
    expect(unclean).toMatchObject({ rebooted: false });
  });

  it("record a restored cluster's origin: the ID of the original cluster and the last restored index", async () => {
    const fixture = createFixture(JSON_LOGS);
    await fixture.bootstrap(1);
    const { clusterId: originalClusterId } = await waitForEvent(
      fixture.node(1),
      "bootstrap.completed",
    );
    const { index } = await (await fixture.client({ timeoutMs: 30_000 })).send("a");
    const backup = join(fixture.directory, "backup");
    await fixture.mustRun(["backup", backup]);
    await fixture.node(1).stop();
    expect(eventsOf(fixture.node(1))).not.toContain("cluster.origin");

    await fixture.mustRun(["restore", backup, "--id", "2"]);
    const restored = fixture.up(2);
    const { clusterId } = await waitForEvent(restored, "node.started");
    expect(clusterId).toMatch(/^[\da-f]{32}$/);
    expect(clusterId).not.toBe(originalClusterId);
    const origin = await waitForEvent(restored, "cluster.origin");
    expect(origin).toMatchObject({ clusterId, originalClusterId, lastInheritedIndex: index });
  });

  it("are also used by the HTTP gateway, by all nodes of raft up --local, and for fatal errors", async () => {
    const fixture = createFixture(JSON_LOGS);
    const portBlocker = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data() {} } });
    const local = fixture.start(["up", "--local", "2", "--http", `${portBlocker.port}`]);
    const ready = () => parseEvents(local.lines).filter(({ event }) => event === "node.ready");
    await until("both nodes are ready", () => ready().length === 2);
    expect(ready().map(({ node }) => node)).toEqual(expect.arrayContaining([1, 2]));
    expect(await waitForEvent(local, "http.failed")).toMatchObject({ level: "error", node: null });
    portBlocker.stop();
    await waitForEvent(local, "http.listening");

    for (const [args, exitCode] of [
      [["up", "--id", "1"], 8],
      [["up"], 2],
      [["http", "x"], 2],
    ] as const) {
      const { code, stderr } = await fixture.run(args);
      expect(code).toBe(exitCode);
      const events = parseEvents(stderr.trimEnd().split("\n"));
      expect(events).toMatchObject([{ event: "process.failed", exitCode }]);
    }
    await local.stop();
  });
});

describe("text logs", () => {
  it("have a timestamp and a level on every line", async () => {
    const fixture = createFixture({ env: { TZ: "Asia/Kolkata" } });
    await fixture.bootstrap(1);
    await fixture.node(1).kill();
    await fixture.restart(1).ready();
    await fixture.node(1).stop();
    const { lines } = fixture.node(1);
    for (const line of lines)
      expect(line).toMatch(
        /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}\+05:30 (INFO|WARN) +\[[\w.]+\] /,
      );
    expect(lines.join("\n")).toMatch(
      /WARN {2}\[node\.unclean_shutdown\] .* did not shut down cleanly/,
    );
    expect(lines.join("\n")).not.toContain("wipe");
  });

  it("omit routine events at --log-level warn, also with --detach", async () => {
    const fixture = createFixture();
    const flags = ["--id", "1", "--size", "1", "--log-level", "warn"];
    const pid = Number(await fixture.mustRun(["up", ...flags, "--detach"]));
    try {
      await fixture.mustRun(["send", "a", "--timeout", "30s"]);
      expect(readFileSync(`${fixture.dataDirOf(1)}.log`, "utf8")).not.toContain(" INFO ");
    } finally {
      process.kill(pid, "SIGKILL");
    }
  });
});
