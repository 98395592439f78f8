/** Tests that a node that is not a member says so to every kind of client. */

import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { freePort } from "../support/sockets.ts";

const POLL = { timeout: 60_000, interval: 200 };
const RANGE = JSON.stringify({ key: btoa("color"), serializable: true });

/** Returns the status and the body of the response, or the error of the connection. */
function request(port: number, path: string, body?: string): Promise<string> {
  return fetch(`http://127.0.0.1:${port}${path}`, { method: body ? "POST" : "GET", body }).then(
    async (response) => `${response.status} ${await response.text()}`,
    String,
  );
}

describe("a node that is not a member", () => {
  it("gives the reason on every port, before it is added and after its removal", async () => {
    const fixture = createFixture();
    const [http, etcd] = [await freePort(), await freePort()];
    const expectRefusal = async (reason: string): Promise<void> => {
      const pattern = new RegExp(`^503 [^]*ode 2 ${reason} cluster`);
      for (const path of ["/health", "/health?serializable=true", "/readyz", "/livez"])
        await expect.poll(() => request(etcd, path), POLL).toMatch(pattern);
      expect(await request(etcd, "/v3/kv/range", RANGE)).toMatch(pattern);
      expect(await request(etcd, "/v3/maintenance/status", "{}")).toMatch(pattern);
      expect(await request(etcd, "/v3/watch", '{"create_request":{}}')).toContain(reason);
      await expect.poll(() => request(http, "/readyz"), POLL).toMatch(pattern);
      expect(await request(http, "/status")).toContain('"state":"NonMember"');
      expect(await request(http, "/metrics")).toContain("raft_is_non_member 1");
      await expectFailure(fixture, ["log", "--node", "2", "--timeout", "3s"], 8, reason);
    };
    const add = async (): Promise<void> => {
      await fixture.mustRun(["members", "add", "2"]);
      await expect.poll(() => request(etcd, "/v3/kv/range", RANGE), POLL).toContain(btoa("blue"));
      await expect.poll(() => request(http, "/readyz"), POLL).toMatch(/^200/);
    };
    await fixture.bootstrap(1);
    await fixture.mustRun(["kv", "put", "color", "blue"]);
    fixture.up(2, "--size", "1", "--http", String(http), "--etcd", String(etcd));
    await expectRefusal("has not been added to");
    await add();
    await fixture.mustRun(["members", "remove", "2"]);
    await expectRefusal("was removed from");
    await fixture.runUntil(["status"], /Node 2 was removed/);
    await add();

    await fixture.mustRun(["members", "remove", "2"]);
    await expect.poll(() => request(etcd, "/health"), POLL).toContain("removed");
    await fixture.node(1).stop();
    await expectFailure(fixture, ["send", "x", "--timeout", "3s"], 4, /no member[^]*2 was removed/);
    expect((await fixture.run(["status", "-v"])).stdout).toContain("2 was removed");
  });
});
