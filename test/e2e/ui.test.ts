/** Tests `raft ui` and `raft up --ui` through their HTTP interface, without a browser. */

import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, it, onTestFailed } from "vitest";
import type { Health } from "../../src/web/portable/api.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import {
  createFixture,
  type ProcessFixture,
  startCluster,
  until,
} from "../support/e2e/cluster-fixture.ts";
import { GatewayClient } from "../support/e2e/http-fixture.ts";
import { UiFixture } from "../support/e2e/ui-fixture.ts";
import { writeExecutable } from "../support/programs.ts";

const isLinux = process.platform === "linux";
if (!isLinux) console.warn("skipped: some tests of raft ui need Linux");

/** Installs an `xdg-open` that only records its argument. Returns its variables and that record. */
function installOpener(fixture: ProcessFixture) {
  const [bin, record] = [join(fixture.directory, "bin"), join(fixture.directory, "opened")];
  mkdirSync(bin);
  writeExecutable(join(bin, "xdg-open"), `#!/bin/sh\nprintf %s "$*" > ${record}\n`);
  return { env: { PATH: bin, DISPLAY: ":0", TMPDIR: fixture.directory }, record };
}

/** Returns the arguments of all processes, which any user can read. */
function allCommandLines(): string {
  const read = (pid: string): string => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, "utf8");
    } catch {
      return "";
    }
  };
  return readdirSync("/proc")
    .filter((name) => /^\d+$/.test(name))
    .map(read)
    .join("\n");
}

/** Returns the lines of a verdict, with every number replaced, because times change. */
function linesOf({ summary, details, problems }: Health): readonly string[] {
  const paragraphs = problems.map((lines) => lines.map(({ text }) => text).join("\n"));
  return normalize([summary, ...details, ...paragraphs].join("\n\n"));
}

function normalize(text: string): readonly string[] {
  const lines = text.replace(/\d+(\.\d+)?( m?s\b)?/g, "N").split("\n");
  return lines.map((line) => line.trim()).filter((line) => line !== "");
}

describe("raft ui", () => {
  it("lets only a request with the token, from its own page, read or act", async () => {
    const fixture = await startCluster(1);
    await fixture.mustRun(["send", "a secret"]);
    const ui = await UiFixture.start(fixture);
    await ui.until("the entry", ({ labels }) => labels.some(({ text }) => text === "a secret"));
    const { http, authorization } = ui;
    const append = JSON.stringify({ type: "append", text: "forged" });
    const post = async (headers: Record<string, string>, body = append) =>
      (await http.fetch("/api/action", { method: "POST", headers, body })).status;

    const rejected: readonly (readonly [Record<string, string>, number])[] = [
      [{}, 401],
      [{ authorization: `Bearer ${"0".repeat(32)}` }, 401],
      [{ cookie: `token=${ui.token}` }, 401],
      [{ ...authorization, origin: "http://evil.example" }, 403],
      [{ ...authorization, origin: "http://127.0.0.1:1" }, 403],
      [{ ...authorization, "x-forwarded-for": "203.0.113.9" }, 403],
      [{ ...authorization, origin: "null" }, 403],
      [{ ...authorization, "sec-fetch-site": "same-site" }, 403],
      [{ ...authorization, host: "evil.example", origin: "http://evil.example" }, 403],
    ];
    for (const [headers, status] of rejected) {
      const statuses = [await http.status("/api/live", headers), await post(headers)];
      expect(statuses, JSON.stringify(headers)).toEqual([status, status]);
    }
    expect(await post(authorization, '{"type":"stop"}')).toBe(400);
    expect(await post(authorization, "{")).toBe(400);
    expect(await post(authorization, append + " ".repeat(70_000))).toBe(413);
    expect(await http.status("/api/live?cursor=-1", authorization)).toBe(400);
    expect(await fixture.mustRun(["log"])).not.toContain("forged");

    // SSH can forward the page to another port.
    const forwarded = { host: "localhost:9000", origin: "http://localhost:9000" };
    expect(await post({ ...authorization, ...forwarded })).toBe(200);

    const page = await http.fetch("/");
    expect(await page.text()).not.toMatch(new RegExp(`${ui.token}|${fixture.cluster}|a secret`));
    expect(Object.fromEntries(page.headers)).toMatchObject({
      "content-security-policy": expect.stringContaining("frame-ancestors 'none'"),
      "x-content-type-options": "nosniff",
      "referrer-policy": "no-referrer",
      "cache-control": "no-store",
    });
    expect([...page.headers.keys()].join()).not.toMatch(/access-control|set-cookie/);
    expect(await ui.process.stop("SIGINT")).toBe(130);
  });

  it.runIf(isLinux)("listens only on 127.0.0.1", async () => {
    const { url } = await UiFixture.start(createFixture());
    expect((await fetch(url)).status).toBe(200);
    // On Linux, a server that listens on all interfaces also accepts this address.
    await expect(fetch(url.replace("127.0.0.1", "127.0.0.2"))).rejects.toThrow(/connect/i);
  });

  it("serves a simulation only to a request with the token", async () => {
    const ui = await UiFixture.start(createFixture(), [
      "simulate",
      "--seed",
      "7",
      "--ui",
      "--port=0",
    ]);
    expect(await ui.http.status("/")).toBe(401);
    expect(await ui.http.status(`/?token=${"0".repeat(32)}`)).toBe(401);
    expect(await (await fetch(ui.url)).text()).toContain('"seed":7');
    expect(await ui.process.stop("SIGINT")).toBe(130);
  });

  it.runIf(isLinux)("opens the browser through a private file, and deletes that", async () => {
    const fixture = createFixture();
    const { env, record } = installOpener(fixture);
    const ui = await UiFixture.start(fixture, undefined, { env });
    const file = await until(
      "the opener",
      () => (existsSync(record) && readFileSync(record, "utf8")) || null,
    );
    expect(file + allCommandLines()).not.toContain(ui.token);
    expect(readFileSync(file, "utf8")).toContain(`url=${ui.url}"`);
    expect([file, dirname(file)].map((path) => statSync(path).mode & 0o077)).toEqual([0, 0]);
    await ui.http.status("/api/none", ui.authorization);
    await until("the file is deleted", () => !existsSync(dirname(file)));
  });

  it.runIf(isLinux)("says why it opens no browser, and prints the command for SSH", async () => {
    const fixture = createFixture();
    const { env, record } = installOpener(fixture);
    const start = async (overrides: Record<string, string>) =>
      UiFixture.start(fixture, undefined, { env: { ...env, ...overrides } });
    await (await start({ DISPLAY: "" })).process.waitForLine(/no graphical display/);
    await (await start({ PATH: "/none" })).process.waitForLine(/xdg-open could not be started/);
    const { process: remote, http } = await start({ SSH_CONNECTION: "10.0.0.5 1 10.0.0.7 2222" });
    const forward = `${http.port}:127.0.0.1:${http.port}`;
    await remote.waitForLine(new RegExp(`^ +ssh -N -L ${forward} -p 2222 \\S+@10.0.0.7$`));
    const quiet = await UiFixture.start(fixture, ["ui", "--port=0", "--no-open"], { env });
    await Promise.all([remote.stop(), quiet.process.stop()]);
    expect(existsSync(record)).toBe(false);
  });

  it("has no default port, for which another user could plant a service worker", async () => {
    const fixture = createFixture();
    const runs = [];
    // The operating system may choose the same port twice, but hardly three times.
    for (let run = 0; run < 3; run++) {
      const ui = await UiFixture.start(fixture, ["ui"]);
      runs.push({ port: ui.http.port, token: ui.token });
      await ui.process.stop();
    }
    expect(new Set(runs.map(({ port }) => port)).size).toBeGreaterThan(1);
    expect(new Set(runs.map(({ token }) => token)).size).toBe(3);
  });

  it("fails if the port that the user has chosen is in use", async () => {
    const fixture = createFixture();
    const { http } = await UiFixture.start(fixture);
    await expectFailure(fixture, ["ui", `--port=${http.port}`], 8, /already in use/);
  });

  it.runIf(isLinux)("makes the file private to which it prints the address", async () => {
    const fixture = createFixture();
    const commands = {
      ui: "ui --port 0 >",
      up: `up --local 1 --cluster ${fixture.cluster} --ui 2>`,
    };
    for (const [name, command] of Object.entries(commands)) {
      const file = join(fixture.directory, `${name}.txt`);
      const script = `umask 022; exec "$0" ${command} ${file}`;
      const running = fixture.start(["-c", script, fixture.executable], { program: "sh" });
      await until("the address", () => existsSync(file) && readFileSync(file).includes("#token"));
      expect(statSync(file).mode & 0o777).toBe(0o600);
      await running.stop();
    }
  });

  it("explains a missing cluster like raft status, and finds a local one that starts later", async () => {
    const fixture = createFixture({ env: { RAFT_CLUSTER: "" } });
    const ui = await UiFixture.start(fixture);
    const { health, nodes } = await ui.untilHealth("unreachable");
    expect(health.summary).toMatch(/^cannot reach cluster "raft": no node responded/);
    expect(health.problems.flat()).toContainEqual({
      text: expect.stringContaining("up --local 3"),
      isCommand: true,
    });
    expect(nodes).toEqual([]);
    fixture.start(["up", "--local", "1"]);
    expect((await ui.untilHealth("healthy")).cluster).toBe("local");
  });

  it("starts afresh with each new cluster of the same name, and spares it old actions", async () => {
    const fixture = createFixture();
    const ui = await UiFixture.start(fixture);
    const reset = async () => {
      await fixture.mustRun(["stop", "all"]);
      await fixture.mustRun(["wipe", "all", "--yes"]);
    };
    fixture.up(1, "--size", "1");
    await ui.untilHealth("healthy");
    await ui.perform({ type: "append", text: "stale" });
    const old = await ui.until("the entry", ({ labels }) =>
      labels.some(({ text }) => text === "stale"),
    );
    await reset();
    fixture.up(1, "--size", "1");
    await ui.until("the next cluster", ({ generation }) => generation > old.generation);
    const next = await ui.untilHealth("healthy");
    expect(JSON.stringify(next)).not.toContain("stale");
    const stop = { type: "stop", id: 1, term: 1, kill: true } as const;
    expect(await ui.perform(stop, old.generation)).toMatchObject({ outcome: "failed" });
    const append = { type: "append", text: "stale" } as const;
    expect(await ui.perform(append, next.generation)).toMatchObject({ outcome: "done" });

    // A node that waits for the other initial members has no cluster ID yet.
    await reset();
    fixture.up(1, "--size", "2");
    const waiting = await ui.until(
      "the waiting node",
      ({ generation, nodes }) => generation > next.generation && nodes.length === 2,
    );
    expect(JSON.stringify(waiting)).not.toContain("stale");
    fixture.up(2, "--size", "2");
    expect((await ui.untilHealth("healthy")).generation).toBe(waiting.generation);
  });

  it("lets a client key append but not stop, and explains a wrong key", async () => {
    const fixture = createFixture();
    await fixture.mustRun(["key", "new", "--key-file", "cluster.key"]);
    await fixture.mustRun(["key", "client", "--key-file", "cluster.key"]);
    await fixture.mustRun(["key", "new", "--key-file", "other.key"]);
    await fixture.bootstrap(1, "--key-file", "cluster.key");
    const start = (file: string) =>
      UiFixture.start(fixture, ["ui", "--port=0", "--key-file", file]);
    const [ui, outsider] = await Promise.all([start("client.key"), start("other.key")]);

    const update = await ui.untilHealth("healthy");
    expect(await ui.perform({ type: "append", text: "hi" })).toMatchObject({ outcome: "done" });
    const { outcome, message } = await ui.stopLeader(update, true);
    const { stderr } = await fixture.run(["stop", "leader", "--key-file", "client.key"]);
    expect(outcome).toBe("failed");
    expect(stderr).toContain(message.split("\n")[0]!.slice(1, -1));
    expect((await ui.untilHealth("healthy")).nodes[0]?.down).toBeNull();

    const { health } = await outsider.untilHealth("unreachable");
    expect(linesOf(health).join("\n")).toMatch(/different cluster key/);
  });
});

describe("raft up --ui", () => {
  it("stops and kills leaders of a local cluster, and gives advice that restarts them", async () => {
    const fixture = createFixture();
    const ui = await UiFixture.start(fixture, ["up", "--local", "3", "--ui"]);
    await ui.process.waitForLine(new RegExp(`node\\.ready.*${ui.token}$`));
    if (isLinux) expect(allCommandLines()).not.toContain(ui.token);
    // A separate page cannot restart a node, so it has exactly the advice of `raft status`.
    const separate = await UiFixture.start(fixture);
    expect(await separate.perform({ type: "restart", id: 1 })).toMatchObject({ outcome: "failed" });

    for (const kill of [true, false]) {
      await separate.untilHealth("healthy");
      const { outcome, message } = await ui.stopLeader(await ui.untilHealth("healthy"), kill);
      expect(outcome).toBe("done");
      const cause = kill ? "killed" : "stopped";
      await ui.until(
        `a new leader and a ${cause} node`,
        ({ health, events }) =>
          health.level === "degraded" &&
          events.some((event) => event.type === "down" && event.cause === cause),
      );
      const { health } = await separate.untilHealth("degraded");
      const status = await fixture.mustRun(["status"]);
      expect(linesOf(health)).toEqual(normalize(status.slice(status.search(/^degraded: /m))));
      expect(message).toContain("with the command that you used before");
      fixture.start(["up", "--local", "3"]);
    }
    await ui.untilHealth("healthy");
    await ui.process.stop();
    expect(await ui.http.status("/")).toBe(0);
  });

  it("keeps the page after its own nodes have stopped, until no node runs", async () => {
    const fixture = createFixture();
    const ui = await UiFixture.start(fixture, ["up", "--local", "2", "--ui"]);
    await ui.untilHealth("healthy");
    for (const id of ["1", "2"]) {
      await fixture.mustRun(["stop", id, "--kill"]);
      if (id === "2") await ui.process.waitForLine(/ui\.continuing.*until you press Ctrl-C/);
      await fixture.start(["up", "--local", "2"]).ready();
    }
    expect(await ui.perform({ type: "append", text: "hi" })).toMatchObject({ outcome: "done" });
    await fixture.mustRun(["stop", "all"]);
    expect((await ui.process.exited).code).toBe(0);
    await ui.process.waitForLine(/ui\.stopped.*raft ui --cluster /);
  });

  it("outlives the last node that it stops, explains a failed restart, and starts a node once", async () => {
    const fixture = createFixture();
    const data = join(fixture.directory, "data");
    const ui = await UiFixture.start(fixture, ["up", "--local", "1", "--ui", "--data-dir", data]);
    await ui.stopLeader(await ui.untilHealth("healthy"), false);
    await ui.process.waitForLine(/ui\.continuing/);
    const restart = (id: number) => ui.perform({ type: "restart", id });
    expect((await restart(2)).message).toContain("not a node of this demo");

    const identity = join(data, "1", "identity");
    const intact = readFileSync(identity);
    writeFileSync(identity, "{");
    expect((await restart(1)).message).toMatch(/not restarted.*corrupt data/);
    writeFileSync(identity, intact);
    const results = await Promise.all([restart(1), restart(1)]);
    expect(results.map(({ outcome }) => outcome).sort()).toEqual(["done", "failed"]);
    await fixture.mustRun(["send", "again"]);
    await fixture.mustRun(["stop", "all"]);
    await until("the command exits", () => !ui.process.isRunning);
    expect((await ui.process.exited).code).toBe(0);
  });

  it("leaves no background process behind if the last node is killed", async () => {
    const fixture = createFixture();
    const http = await GatewayClient.onFreePort();
    const pid = await fixture.mustRun(`up --local 1 -d --ui --ui-port ${http.port}`.split(" "));
    onTestFailed(() => void process.kill(parseInt(pid)));
    await until("the page is served", async () => (await http.status("/")) === 200);
    await fixture.mustRun(["stop", "all", "--kill"]);
    await until("the port is closed", async () => (await http.status("/")) === 0);
  });

  it("responds to the request that stops its own node", async () => {
    const fixture = createFixture();
    const ui = await UiFixture.start(fixture, ["up", "--id", "1", "--size", "1", "--ui"]);
    const update = await ui.untilHealth("healthy");
    expect(update.servingNode).toBe(1);
    expect(update.uiCommand).toMatch(new RegExp(`raft ui --cluster ${fixture.cluster}$`));
    const result = await ui.stopLeader(update, false);
    expect(result).toMatchObject({
      outcome: "done",
      message: expect.stringMatching(/Start node 1 again/),
    });
    expect((await ui.process.exited).code).toBe(0);
    await ui.process.waitForLine(/ui\.stopped.*raft ui --cluster /);
  });

  it.each([["--print-systemd-unit"], ["--log-level=warn"]])("rejects %s", async (flag) => {
    await expectFailure(createFixture(), ["up", "--id", "1", "--ui", flag], 2, /--ui/);
  });
});
