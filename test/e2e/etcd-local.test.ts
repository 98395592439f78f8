/** Tests the etcd port that the nodes of `raft up --local` share. */

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { childPids, noProcReason } from "../bench/process-use.ts";
import { createFixture, type ProcessFixture, until } from "../support/e2e/cluster-fixture.ts";
import { ETCDCTL, noEtcdReason } from "../support/etcd/real-etcd.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const TAKEOVER_TIMEOUT_MS = 30_000;

type Service = { node: number; address: string | null; state: string };

async function listServices(fixture: ProcessFixture): Promise<Service[]> {
  const { stdout } = await fixture.run(["status", "--json"]);
  return (JSON.parse(stdout) as { services?: Service[] }).services ?? [];
}

/** Starts a local cluster, and returns shortcuts for its processes and its port. */
async function startLocal(fixture: ProcessFixture, address: string, ...etcdctlFlags: string[]) {
  const parent = fixture.start(["up", "--local", "3", "--etcd", address]);
  await parent.ready();
  const [, scheme, port] = await parent.waitForLine(/etcd clients at (https?):\S+:(\d+)/);
  const url = `${scheme}://127.0.0.1:${port}`;
  const etcdctl = (...args: string[]) =>
    fixture.run(["--endpoints", url, ...etcdctlFlags, ...args], { program: ETCDCTL });
  return {
    parent,
    url,
    etcdctl,
    pidOf: (id: number): number =>
      childPids(parent.pid).find((pid) =>
        readFileSync(`/proc/${pid}/cmdline`, "utf8").includes(`--id=${id}`),
      )!,
    /** Waits until three services serve and exactly one has the port, and returns its node. */
    holder: (): Promise<number> =>
      until(
        "one of three nodes has the port",
        async () => {
          const serving = (await listServices(fixture)).filter(({ state }) => state === "serving");
          const holders = serving.filter((service) => service.address !== null);
          return serving.length === 3 && holders.length === 1 ? holders[0]!.node : null;
        },
        TAKEOVER_TIMEOUT_MS,
      ),
    /** Waits until the log shows the `count`th takeover, and until the port accepts a write. */
    expectTakeover: async (count: number): Promise<void> => {
      const openings = () => parent.lines.filter((line) => line.includes("kv.listening")).length;
      await until(
        "another node has opened the port",
        () => openings() > count,
        TAKEOVER_TIMEOUT_MS,
      );
      const put = async () => (await etcdctl("put", "color", "blue")).code === 0;
      await until("the port accepts a write", put, TAKEOVER_TIMEOUT_MS);
    },
  };
}

describe.skipIf(noProcReason() ?? noEtcdReason())(
  "raft up --local --etcd",
  { timeout: 120_000 },
  () => {
    // The format JSON keeps the log from merging equal messages of different nodes.
    const env = { RAFT_LOG_FORMAT: "json" };

    it("moves the port to another node if its node freezes, loses its service or is removed", async () => {
      const fixture = createFixture({ env });
      const { parent, url, etcdctl, pidOf, holder, expectTakeover } = await startLocal(
        fixture,
        "0",
      );
      const frozen = pidOf(await holder());
      const members = (await etcdctl("member", "list")).stdout.trim().split("\n");
      expect(members).toEqual(Array.from({ length: 3 }, () => expect.stringContaining(url)));

      process.kill(frozen, "SIGSTOP");
      await expectTakeover(1).finally(() => process.kill(frozen, "SIGCONT"));

      parent.expectCrash(/the store service was killed by SIGKILL/);
      process.kill(childPids(pidOf(await holder()))[0]!, "SIGKILL");
      await expectTakeover(2);

      await fixture.mustRun(["members", "remove", String(await holder())]);
      await expectTakeover(3);
      expect(parent.lines.filter((line) => line.includes("kv.port_released"))).toHaveLength(2);
    });

    it("keeps a free port with TLS while nodes are killed, stopped and restarted", async () => {
      const directory = temporaryDirectory("certs");
      const fixture = createFixture({
        env: { ...env, RAFT_KEY_FILE: join(directory, "raft.key") },
      });
      await fixture.mustRun(["key", "new"]);
      await fixture.mustRun(["key", "cert", "app", "--all-keys", "--out", directory]);
      const files = { cacert: "ca.crt", cert: "app.crt", key: "app.key" };
      const flags = Object.entries(files).map(
        ([flag, file]) => `--${flag}=${join(directory, file)}`,
      );
      const { etcdctl, holder } = await startLocal(fixture, "0.0.0.0:0", ...flags);
      const stopped = new Set<number>();
      // In the last round, only nodes that later commands have restarted can take the port.
      for (const how of [["--kill"], [], ["--kill"]]) {
        const id = await holder();
        const next = stopped.has(id) ? [1, 2, 3].find((other) => !stopped.has(other))! : id;
        stopped.add(next);
        await fixture.mustRun(["stop", String(next), ...how]);
        const put = async () => (await etcdctl("put", "color", "blue")).code === 0;
        await until("the port accepts a write", put, TAKEOVER_TIMEOUT_MS);
        const restarted = fixture.start(["up", "--local", "3", "--etcd", "0.0.0.0:0"]);
        await restarted.waitForLine(/kv\.serving/);
      }
    });

    it("reports a port that another program uses, and opens it when it becomes free", async () => {
      const occupant = createServer().listen(0, "127.0.0.1");
      onTestFinished(() => void occupant.close());
      await once(occupant, "listening");
      const port = String((occupant.address() as AddressInfo).port);
      const fixture = createFixture({ env });
      const parent = fixture.start(["up", "--local", "3", "--etcd", port]);
      await parent.waitForLine(/kv\.failed.*the port is already in use/);
      await parent.ready();
      expect((await fixture.run(["status"])).stdout).toContain("the port is already in use");
      occupant.close();
      await parent.waitForLine(/kv\.listening/);
      expect(parent.lines.filter((line) => line.includes("kv.failed"))).toHaveLength(1);
    });
  },
);
