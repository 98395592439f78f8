/** Tests the warning that a client's certificate expires soon. */

import { readFileSync } from "node:fs";
import { get } from "node:https";
import { describe, expect, it } from "vitest";
import { parseKeyFile } from "../../src/network/transport/key-file.ts";
import { Authority } from "../../src/service/tls/authority.ts";
import type { Credentials } from "../../src/service/tls/credentials.ts";
import { until, waitForText } from "../support/e2e/cluster-fixture.ts";
import { SecureCluster } from "../support/etcd/secure-cluster.ts";

const DAY_MS = 86_400_000;

function connect(port: number, credentials: Credentials): Promise<void> {
  return new Promise((resolve, reject) => {
    const options = { host: "127.0.0.1", port, path: "/version", agent: false, ...credentials };
    get(options, (response) => response.resume().on("end", resolve)).on("error", reject);
  });
}

describe("a client's certificate", () => {
  it("is reported in its last 30 days or its last tenth, until it is renewed", async () => {
    const cluster = await SecureCluster.startOneNode();
    const { fixture, port } = cluster;
    const parsed = parseKeyFile(readFileSync(cluster.keyFile, "utf8"));
    if (!parsed.ok) throw new Error(parsed.reason);
    const authority = await Authority.derive(parsed.key.node!.secret);
    const use = async (name: string, daysLeft: number, days: number | null): Promise<void> => {
      const lifetimeMs = days === null ? null : days * DAY_MS;
      const expiresMs = Date.now() + daysLeft * DAY_MS;
      await connect(port, await authority.issueClient(name, expiresMs, null, lifetimeMs));
    };
    const status = async (): Promise<string> => {
      const { stdout, stderr } = await fixture.run(["status"]);
      return stdout + stderr;
    };

    await connect(port, (await cluster.issue("fresh", "--lifetime", "1h")).credentials);
    await use("early", 31, 3_650);
    await use("brief", 11, 100);
    await use("long", 29, 3_650);
    await use("unstated", 29, null);
    await use("short", 9, 100);
    await waitForText(cluster.process, /client_expiring.*"short"[^]*--like OLD\.crt/);
    const logged = cluster.process.lines
      .join("\n")
      .matchAll(/client_expiring\] the certificate "(\w+)"/g);
    expect([...logged].map(([, name]) => name)).toEqual(["long", "unstated", "short"]);
    await until("the warning", async () => /"short"[^]*names 2 more/.test(await status()));
    await fixture.mustRun(["status", "--check"]);

    for (const name of ["long", "unstated", "short"]) await use(name, 100, 100);
    await until("the end of the warning", async () => !(await status()).includes("expires on"));
  });
});
