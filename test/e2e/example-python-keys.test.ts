/** Tests `settings`, `watch` and `register` of the example `election.py`. */

import { writeFileSync } from "node:fs";
import type { RequestListener, ServerResponse } from "node:http";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { createFixture, until } from "../support/e2e/cluster-fixture.ts";
import { saveElectionRecipe } from "../support/e2e/election-recipe.ts";
import { startFakeGateway } from "../support/e2e/fake-gateway.ts";
import { GatewayClient, startWithGateway } from "../support/e2e/http-fixture.ts";
import { listingOf } from "../support/guides.ts";

const PYTHON = { program: "python3" };
const SETTINGS = listingOf("kv.md", "Read during an outage", 1);
const REGISTRY = listingOf("kv.md", "Find services", 2);
const LIST = '{"keys":[{"key":"app/a","value":"1"}]}';

const hasPython = process.platform === "linux" && Bun.which("python3") !== null;
if (!hasPython) console.warn("skipped: election.py (needs Linux and python3)");

/** Starts a node whose gateway needs a token. The module's first gateway is down. */
async function setUp() {
  const fixture = createFixture();
  const tokenFile = join(fixture.directory, "http.token");
  writeFileSync(tokenFile, "0123456789abcdef0123456789abcdef\n", { mode: 0o600 });
  const { api } = await startWithGateway(fixture, "--http-kv", "--http-token-file", tokenFile);
  await api.ready();
  saveElectionRecipe(join(fixture.directory, "work"), [await GatewayClient.onFreePort(), api]);
  const { kv } = await fixture.client({ timeoutMs: 30_000 });
  await kv.put("ready", "");
  return { fixture, kv, withToken: { ...PYTHON, env: { RAFT_HTTP_TOKEN_FILE: tokenFile } } };
}

/** Saves the module with a fake gateway. */
async function setUpFake(respond: RequestListener) {
  const fixture = createFixture();
  saveElectionRecipe(join(fixture.directory, "work"), [await startFakeGateway(respond)]);
  return fixture;
}

describe.skipIf(!hasPython)("settings of election.py", () => {
  it("loads text and bytes with the guide's lines, and fails without the token", async () => {
    const { fixture, kv, withToken } = await setUp();
    await kv.put("app/color", "blue");
    await kv.put("app/raw", Uint8Array.of(0xe4));
    const output = await fixture.mustRun(["-c", SETTINGS], withToken);
    expect(output).toBe("{'app/color': 'blue', 'app/raw': b'\\xe4'}\n");
    const refusal = { code: 1, stderr: expect.stringMatching(/status 401: .*token/) };
    expect(await fixture.run(["-c", SETTINGS], PYTHON)).toMatchObject(refusal);
  });

  it("loads and follows 1 MB, and raises an error once the list exceeds 2 MiB", async () => {
    const { fixture, kv, withToken } = await setUp();
    const value = "x".repeat(1_000);
    await Promise.all(Array.from({ length: 1_000 }, (_, index) => kv.put(`app/${index}`, value)));
    const code = `import time
from election import settings
current = settings("app/")
while True:
    print(sum(map(len, current().values())), flush=True)
    time.sleep(0.1)`;
    const program = fixture.start(["-c", code], withToken);
    await program.waitForLine(/^\d+$/);
    await kv.put("app/z", "x");
    await program.waitForLine(/^1000001$/);
    await kv.put("app/z", "x".repeat(1_200_000));
    expect(await program.exited).toMatchObject({ code: 1 });
    expect([...new Set(program.stdoutLines)]).toEqual(["1000000", "1000001"]);
    await program.waitForLine(/^RuntimeError: Cannot follow the settings below app\/: .*409/);
  });

  it.each(["next", "nextBase64"])("refuses a list that ends with %s", async (field) => {
    const fixture = await setUpFake((_, response) => response.end(`{"keys":[],"${field}":"YQ=="}`));
    const failure = {
      code: 1,
      stdout: "",
      stderr: expect.stringContaining("Upgrade the gateways"),
    };
    expect(await fixture.run(["-c", SETTINGS], PYTHON)).toMatchObject(failure);
  });

  it("raises an error in a forked process, which has no thread to follow them", async () => {
    const fixture = await setUpFake(({ url }, response) => {
      if (url!.includes("stale=1")) response.end(LIST);
    });
    const code = `import os\n${SETTINGS}\nos.wait() if os.fork() else current()`;
    const { stderr } = await fixture.run(["-c", code], PYTHON);
    expect(stderr).toContain("Call settings() after the fork.");
  });
});

describe.skipIf(!hasPython)("watch of election.py", () => {
  it("starts stale, waits with the tag, and yields only whole lists that differ", async () => {
    const replies: [status: number, body?: string, etag?: string][] = [
      [200, LIST.slice(0, -2)],
      [200, LIST],
      [200, LIST, "first"],
      [304],
      [503],
      [200, '{"keys":[]}', "second"],
      [403],
    ];
    const requests: string[] = [];
    const fixture = await setUpFake(({ url, headers }, response) => {
      requests.push(`${url!.replace("/kv?prefix=a%2Bb%2F&", "")} ${headers["if-none-match"]}`);
      const [status, body, etag] = replies.shift()!;
      response.writeHead(status, etag === undefined ? {} : { etag }).end(body);
    });
    const code = 'from election import watch\nfor values in watch("a+b/"): print(values)';
    const result = await fixture.run(["-c", code], PYTHON);
    expect(result).toMatchObject({ code: 1, stdout: "{'app/a': '1'}\n{}\n" });
    expect(requests).toEqual([
      ...["stale=1 undefined", "stale=1 undefined", "wait=45s undefined"],
      ...["wait=45s first", "wait=45s first", "wait=45s first", "wait=45s second"],
    ]);
  });
});

describe.skipIf(!hasPython)("register of election.py", () => {
  it("keeps the key of the guide's program, and deletes it at SIGTERM", async () => {
    const { fixture, kv, withToken } = await setUp();
    const service = fixture.start(["-c", REGISTRY], withToken);
    await service.waitForLine(/^\['10.0.0.5:80'\]$/);
    await kv.put("web/lab-6", "10.0.0.6:80");
    await service.waitForLine(/^\['10.0.0.5:80', '10.0.0.6:80'\]$/);
    await kv.delete("web/lab-5");
    await until("the key is written again", () => kv.get("web/lab-5"));
    expect(await service.stop()).toBe(0);
    expect(await kv.get("web/lab-5")).toBeNull();
  });

  it("leaves the key to a newer process, which deletes it", async () => {
    const { fixture, kv, withToken } = await setUp();
    const code = 'from election import register\nwith register("a", "b"): input("started\\n")';
    const older = fixture.start(["-c", code], withToken);
    await older.waitForLine(/^started$/);
    const newer = fixture.start(["-c", code], withToken);
    await newer.waitForLine(/^started$/);
    const entry = await kv.get("a");
    for (const [service, expected] of [
      [older, entry],
      [newer, null],
    ] as const) {
      service.write("\n");
      expect(await service.exited).toMatchObject({ code: 0 });
      expect(await kv.get("a")).toEqual(expected);
    }
  });

  it("raises an error before the block if the first write is refused", async () => {
    const fixture = await setUpFake((_, response) => response.writeHead(401).end("no token"));
    const code = 'from election import register\nwith register("a", "b"): print("started")';
    const refusal = { code: 1, stdout: "", stderr: expect.stringMatching(/status 401: .*token/) };
    expect(await fixture.run(["-c", code], PYTHON)).toMatchObject(refusal);
  });

  it("outlasts an outage and a later refusal, and deletes only after the last renewal", async () => {
    const statuses = [503, 409];
    const events: string[] = [];
    const renewal = Promise.withResolvers<ServerResponse>();
    const fixture = await setUpFake(({ method }, response) => {
      events.push(method!);
      if (method === "DELETE") response.end();
      else if (statuses.length > 0) response.writeHead(statuses.shift()!).end();
      else renewal.resolve(response);
    });
    // The program reports when it waits for its thread, and no request times out.
    const code = `import election, functools, threading
election.call = functools.partial(election.call, timeout=600)
join = threading.Thread.join
threading.Thread.join = lambda thread: (print("joining", flush=True), join(thread))
with election.register("a", "b", ttl_seconds=1): input()`;
    const service = fixture.start(["-c", code], PYTHON);
    await service.waitForLine(/^The key a was not renewed: .*409/);
    const pending = await renewal.promise;
    service.write("\n");
    await service.waitForLine(/^joining$/);
    events.push("response");
    pending.writeHead(503).end();
    expect(await service.exited).toMatchObject({ code: 0 });
    expect(events).toEqual(["PUT", "PUT", "PUT", "response", "DELETE"]);
  });
});
