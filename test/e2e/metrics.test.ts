/** `GET /metrics` on real nodes: its reference page is accurate, and its values follow events. */

import { createSocket } from "node:dgram";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { noProcReason, processUse } from "../bench/process-use.ts";
import { expectEqualLogs } from "../support/e2e/assertions.ts";
import { until, ProcessFixture } from "../support/e2e/cluster-fixture.ts";
import { GatewayClient } from "../support/e2e/http-fixture.ts";
import { hasPromtool, promtool } from "../support/http/promtool.ts";

const docs = join(import.meta.dirname, "../../src/docs");
const page = readFileSync(join(docs, "metrics.md"), "utf8");
const alerts = readFileSync(join(docs, "alerts.yml"), "utf8");
const noProc = noProcReason();
if (noProc !== null) console.warn(`skipped: the metrics that need /proc (${noProc})`);

// The tests share one cluster. A test that stops a node must start it again.
let fixture: ProcessFixture;
const gateways = new Map<number, GatewayClient>();
beforeAll(async () => {
  fixture = new ProcessFixture();
  for (const id of [1, 2, 3]) {
    gateways.set(id, await GatewayClient.onFreePort());
    // On a default UDP port, the node would also receive datagrams from other tests.
    const port = String(gateways.get(id)!.port);
    fixture.up(id, "--http", port, "--port", port);
  }
  await fixture.ready();
});
afterAll(() => fixture.end());

async function scrapeText(id: number): Promise<string> {
  return (await gateways.get(id)!.fetch("/metrics")).text();
}

/** Returns the value of each series, by its name and labels. */
async function scrape(id: number): Promise<Record<string, number>> {
  const samples = [...(await scrapeText(id)).matchAll(/^(\w.*) (\S+)$/gm)];
  return Object.fromEntries(samples.map(([, series, value]) => [series, Number(value)]));
}

async function waitForMetrics(id: number, values: Record<string, number>): Promise<void> {
  await expect.poll(() => scrape(id), { timeout: 30_000 }).toMatchObject(values);
}

describe("the metrics of a healthy cluster", () => {
  it("report the age of the last backup on every node, as raft status does", async () => {
    const backUp = () => fixture.mustRun(["backup", join(fixture.directory, "backup")]);
    const ageOn = async (id: number) => (await scrape(id))["raft_backup_age_seconds"];
    const lastBackup = async () =>
      JSON.parse(await fixture.mustRun(["status", "--json"])).lastBackup;
    expect(await ageOn(1)).toBeUndefined();
    expect(await lastBackup()).toBeNull();
    expect(await fixture.mustRun(["status"])).not.toContain("backup");

    await backUp();
    for (const id of fixture.ids) await expect.poll(() => ageOn(id)).toBeGreaterThan(0);
    expect(await fixture.mustRun(["status"])).toMatch(/^Last complete backup: \d+ m?s ago\.$/m);
    const first = await lastBackup();
    expect(await backUp()).toMatch(/^There are no new entries/);
    expect((await lastBackup()).timeMs).toBeGreaterThan(first.timeMs);
    expect(await fixture.mustRun(["log", "--all"])).toMatch(/\(backup: complete up to index \d+\)/);
  });

  it("report the store on every node", async () => {
    const client = await fixture.client({ timeoutMs: 30_000 });
    const seriesOf = (name: string) => `raft_store_${name}`;
    await client.kv.put("color", "blue");
    await waitForMetrics(1, { [seriesOf("snapshot_bytes")]: 0 });
    expect(await scrape(1)).not.toHaveProperty([seriesOf("snapshot_timestamp_seconds")]);
    await client.kv.defragment();
    const { snapshot } = await client.storeState();
    for (const id of fixture.ids) {
      await waitForMetrics(id, {
        [seriesOf("snapshot_bytes")]: snapshot!.bytes,
        [seriesOf("snapshot_timestamp_seconds")]: snapshot!.timeMs / 1_000,
      });
      const values = await scrape(id);
      const retained = values[seriesOf("retained_log_bytes")];
      expect(retained).toBeGreaterThan(snapshot!.bytes);
      expect(retained).toBeLessThanOrEqual(values["raft_log_bytes"]!);
    }
  });

  it.skipIf(noProc !== null)("match the list in the metrics documentation exactly", async () => {
    const client = await fixture.client({ timeoutMs: 30_000 });
    await client.kv.put("color", "blue");
    await client.kv.defragment();
    const text = await until("the leader reports a request", async () => {
      // Only the leader reports lags, and only the node that has served the put reports requests.
      const texts = await Promise.all(fixture.ids.map(scrapeText));
      const position = texts.findIndex((scraped) => scraped.includes("raft_store_requests_total"));
      if (position === -1) return false;
      const scraped = texts[position]!;
      if (scraped.includes("follower=")) return scraped;
      await fixture.run(["transfer-leader", String(fixture.ids[position])]);
      return false;
    });
    const exported = [...text.matchAll(/^# HELP (\w+) (.*)\n# TYPE \1 (\w+)\n\w+(\{.*\})?/gm)];
    // Only a port with an operator's certificates has this metric, so tls.test.ts checks it.
    const tlsMetric = "raft_tls_certificate_expiry_timestamp_seconds";
    const items = page
      .replaceAll("\n  ", " ")
      .split("\n")
      .filter((item) => !item.includes(tlsMetric));
    expect(items.filter((item) => /^- `(raft|process)_/.test(item))).toHaveLength(exported.length);
    expect(text.match(/^# HELP/gm)).toHaveLength(exported.length);
    for (const [, name, help, type, labelText = ""] of exported) {
      const labels = (labelText.match(/\b(?!le=)\w+(?==)/g) ?? []).map((label) => `\`${label}\``);
      const noun = labels.length === 1 ? "label" : "labels";
      const kind = labels.length === 0 ? type : `${type}, ${noun} ${labels.join(", ")}`;
      expect(items).toContainEqual(expect.stringContaining(`- \`${name}\` (${kind}): ${help}`));
    }
    const valuesIn = (source: string, pattern: RegExp) => new Set(source.match(pattern));
    expect(valuesIn(page, /(?<=^- `)\w+(?=`:)/gm)).toEqual(
      valuesIn(text, /(?<=\{(reason|kind)=")\w+/g),
    );
    for (const name of valuesIn(alerts, /raft_\w+/g))
      if (name !== tlsMetric) expect(text).toMatch(RegExp(`^${name}\\b`, "m"));
  });

  it.skipIf(!hasPromtool)("pass promtool check metrics", async () => {
    for (const id of fixture.ids)
      expect(promtool(["check", "metrics"], await scrapeText(id))).toBe("");
  });

  it.skipIf(!hasPromtool)(
    "can be scraped with the configuration in raft help metrics",
    async () => {
      const help = await fixture.mustRun(["help", "metrics"]);
      const code = help.replace(/^ {4}/gm, "");
      expect(code).toContain(alerts);
      writeFileSync(join(fixture.directory, "alerts.yml"), alerts);
      const file = join(fixture.directory, "prometheus.yml");
      writeFileSync(file, /^scrape_configs:[^]*?\n\n/m.exec(code)![0]);
      expect(promtool(["check", "config", file])).toContain("1 rule files found");
    },
  );

  it.skipIf(noProc !== null)(
    "report the CPU time and open files of the node process, not of the HTTP gateway",
    async () => {
      const { pid } = fixture.node(1);
      const before = processUse(pid).cpuSeconds;
      const values = await scrape(1);
      // The kernel reports user and system time in steps of 10 ms each.
      expect(values["process_cpu_seconds_total"]).toBeGreaterThan(before - 0.03);
      expect(values["process_cpu_seconds_total"]).toBeLessThan(processUse(pid).cpuSeconds + 0.03);
      await until("the number of open files is the node's", async () => {
        const reported = (await scrape(1))["process_open_fds"];
        return reported === readdirSync(`/proc/${pid}/fd`).length;
      });
    },
  );

  it("count rejected appends by reason", async () => {
    const total = async (reason: string): Promise<number> => {
      const series = `raft_appends_rejected_total{reason="${reason}"}`;
      const all = await Promise.all(fixture.ids.map(scrape));
      return all.reduce((sum, values) => sum + values[series]!, 0);
    };
    expect(await total("if_last_mismatch")).toBe(0);
    const init = { method: "POST", body: "late" };
    expect((await gateways.get(1)!.fetch("/log?if-last=1", init)).status).toBe(412);
    expect(await total("if_last_mismatch")).toBeGreaterThan(0);
  });

  it("count dropped datagrams by reason", async () => {
    const series = (reason: string) => `raft_datagrams_dropped_total{reason="${reason}"}`;
    const { address } = (await (await gateways.get(1)!.fetch("/status")).json()) as {
      address: string;
    };
    const socket = createSocket("udp4");
    onTestFinished(() => void socket.close());
    const before = await scrape(1);
    expect(before).toMatchObject({ [series("malformed")]: 0, [series("wrong_key")]: 0 });
    for (let count = 0; count < 3; count++)
      socket.send("garbage", Number(address.split(":")[1]), "127.0.0.1");
    await waitForMetrics(1, { [series("malformed")]: 3 });
    const otherClusterClient = fixture.start(["status", "--cluster", "other", "--peers", address]);
    await until(
      "the datagrams with the wrong key are counted",
      async () => (await scrape(1))[series("wrong_key")]! > 0,
    );
    await otherClusterClient.kill();
  });
});

describe("the metrics of a failing cluster", () => {
  it("reflect a follower's crash, its growing lag, and the later loss of the leader", async () => {
    await fixture.waitUntilHealthy();
    const client = await fixture.client({ timeoutMs: 30_000 });
    const [leader, survivor = 0, victim = 0] = await fixture.roles();
    const lag = `raft_follower_lag_entries{follower="${victim}"}`;
    await waitForMetrics(leader, { raft_has_leader: 1, raft_voters_reachable: 3, [lag]: 0 });
    await waitForMetrics(survivor, { raft_has_leader: 1, raft_voters_reachable: 3 });

    await fixture.node(victim).kill();
    await until(
      "the status shows the crash",
      async () => (await client.status()).reachableVoters === 2,
    );
    for (const values of await Promise.all([leader, survivor].map(scrape)))
      expect(values["raft_voters_reachable"]).toBeLessThan(3);
    await waitForMetrics(survivor, { raft_voters_reachable: 2 });

    const { index } = await client.send(["a", "b", "c"]);
    const values = await scrape((await fixture.leader()).id);
    expect(values[lag]).toBeGreaterThanOrEqual(3);
    expect(values["raft_last_index"]).toBeGreaterThanOrEqual(index + 2);

    await fixture.node(leader).kill();
    await waitForMetrics(survivor, { raft_has_leader: 0, raft_voters_reachable: 1 });
    await Promise.all([leader, victim].map((id) => fixture.restart(id).ready()));
    await waitForMetrics(survivor, { raft_has_leader: 1, raft_voters_reachable: 3 });
  });

  it("count corruption when it is found and when it is repaired", async () => {
    const counts = (kind: string, found: number, repaired: number) => ({
      [`raft_corruptions_found_total{kind="${kind}"}`]: found,
      [`raft_corruptions_repaired_total{kind="${kind}"}`]: repaired,
      [`raft_corruptions_unrepaired{kind="${kind}"}`]: found - repaired,
    });
    const client = await fixture.client({ timeoutMs: 30_000 });
    await client.send("to be corrupted");
    await expectEqualLogs(fixture, (await client.send("intact")).index);
    expect(await scrape(2)).toMatchObject({
      ...counts("entries", 0, 0),
      ...counts("header", 0, 0),
    });
    await Promise.all(fixture.nodes.map((node) => node.stop()));
    const files = readdirSync(fixture.dataDirOf(2)).filter((name) => name.endsWith(".log"));
    for (const file of files.map((name) => join(fixture.dataDirOf(2), name))) {
      const bytes = readFileSync(file);
      const offset = bytes.indexOf("to be corrupted");
      if (offset < 0) continue;
      // Byte 40 is in the segment header.
      for (const i of [40, offset]) bytes[i]! ^= 4;
      writeFileSync(file, bytes, { flag: "r+" });
    }
    fixture.restart(2);
    await waitForMetrics(2, { ...counts("entries", 1, 0), ...counts("header", 1, 1) });
    await Promise.all([1, 3].map((id) => fixture.restart(id).ready()));
    await waitForMetrics(2, counts("entries", 1, 1));
  });

  it("show the log's new first index after old entries are trimmed", async () => {
    expect(await scrape(1)).toMatchObject({ raft_first_index: 1 });
    const client = await fixture.client({ timeoutMs: 30_000 });
    // The commands of earlier tests would otherwise stop the trim.
    await client.kv.clear();
    const { index } = await client.send("retained");
    await fixture.mustRun(["trim", "--before", String(index), "--yes"]);
    await waitForMetrics(1, { raft_first_index: index });
  });
});
