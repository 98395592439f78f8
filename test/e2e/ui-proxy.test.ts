/** Tests the page in Chromium behind nginx, which serves it under a path prefix. */

import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { BrowserFixture, lacksBrowser } from "../support/browser/browser-fixture.ts";
import { typeEntry, waitForRegion, waitForVerdict } from "../support/browser/live-page.ts";
import { createFixture, until } from "../support/e2e/cluster-fixture.ts";
import { GatewayClient } from "../support/e2e/http-fixture.ts";
import { nginxArguments, nginxConfiguration } from "../support/e2e/nginx.ts";
import { RunningProcess } from "../support/e2e/running-process.ts";
import { UiFixture } from "../support/e2e/ui-fixture.ts";

const nginx = Bun.which("nginx", { PATH: `${process.env["PATH"]}:/usr/sbin` });
if (nginx === null) console.warn("skipped: the page behind nginx (it is not installed)");

/** Starts nginx with two prefixes that both lead to one free port. */
async function startProxy() {
  const fixture = createFixture();
  const proxy = await GatewayClient.onFreePort();
  const { port } = await GatewayClient.onFreePort();
  // The first prefix hides the proxy. The second reveals it, and adds no missing slash.
  const locations = `
    location /raft/ { proxy_pass http://127.0.0.1:${port}/; }
    location /user/ana {
      rewrite ^/user/ana/?(.*) /$1 break;
      proxy_pass http://127.0.0.1:${port};
      proxy_set_header Host $host;
      proxy_set_header X-Forwarded-For 203.0.113.9;
    }`;
  const file = join(fixture.directory, "nginx.conf");
  writeFileSync(file, nginxConfiguration(proxy.port, locations));
  const running = new RunningProcess(spawn(nginx!, nginxArguments(fixture.directory, file)));
  onTestFinished(() => running.kill());
  await until("nginx listens", async () => (await proxy.status("/")) !== 0);
  // Chromium resolves every name under "localhost" to the loopback address.
  const origin = `http://lab.localhost:${proxy.port}`;
  const start = (command: string) => UiFixture.start(fixture, command.split(" "));
  return { fixture, port, origin, start };
}

describe.skipIf(nginx === null || lacksBrowser("the proxy"))("the page behind nginx", () => {
  const browser = new BrowserFixture();
  const expectedErrors = /status of 40[134]/;

  it("appends and writes a key under a prefix, with or without its last slash", async () => {
    const { fixture, port, origin, start } = await startProxy();
    const { token } = await start(`up --local 1 --ui --ui-port ${port} --proxy-origin ${origin}`);
    const page = await browser.open(`${origin}/raft/#token=wrong`, { expectedErrors });
    await waitForVerdict(page, "Wrong token");
    // The token of one prefix is not sent to another.
    await page.goto(`${origin}/user/ana/`);
    await waitForVerdict(page, "No token");
    for (const path of ["//raft/", "/raft", "/user/ana"]) {
      await page.goto(`${origin}${path}#token=${token}`);
      await typeEntry(page, `through ${path}`);
      await waitForRegion(page, "Logs", `through ${path}`);
    }
    expect(await fixture.mustRun(["log"])).toMatch(/through \/raft\n.*through \/user\/ana/);

    await page.getByRole("button", { name: "Keys", exact: true }).click();
    await page.getByRole("button", { name: "New key" }).click();
    await page.getByLabel("Name of the new key").fill("color");
    await page.getByLabel("Your draft").fill("blue");
    await page.getByRole("button", { name: "Save" }).click();
    await waitForRegion(page, "Selected key", /blue.*Saved at revision/);
    expect(await fixture.mustRun(["kv", "get", "color"])).toContain("blue");
  });

  it("names the option that it lacks, and connects with that option", async () => {
    const { port, origin, start } = await startProxy();
    const ui = await start(`ui --port ${port}`);
    const page = await browser.open(`${origin}/user/ana/`, { expectedErrors });
    expect(await page.content()).toContain("--proxy-origin");
    await page.goto(`${origin}/raft/#token=${ui.token}`);
    await waitForVerdict(page, "Access denied");
    const option = await page.locator(".live-command code").textContent();
    await ui.process.stop();
    const { token } = await start(`ui --port ${port} ${option}`);
    await page.goto(`${origin}/raft/#token=${token}`);
    await waitForVerdict(page, "Unreachable");
  });

  it("serves a simulation, but only with the token", async () => {
    const { port, origin, start } = await startProxy();
    const { token } = await start(
      `simulate --scenario election --ui --port ${port} --proxy-origin ${origin}`,
    );
    const page = await browser.open(`${origin}/user/ana?token=${token}`, { expectedErrors });
    await page.locator('.node[data-node="1"]').waitFor();
    expect((await page.goto(`${origin}/user/ana`))!.status()).toBe(401);
  });
});
