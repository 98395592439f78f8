/** Runs two Python clients against three real nodes: etcd3gw uses JSON, and etcd3 uses gRPC. */
import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";

const TIMEOUT_MS = 120_000;

const CLIENTS = [
  {
    title: "passes the tests that ship with etcd3gw",
    script: "etcd3gw-tests.py",
    modules: "etcd3gw.tests.base, testtools",
    packages: "python3-etcd3gw python3-oslotest python3-testtools",
    minTests: 20,
  },
  {
    title: "serves the keys, watches, leases and locks of etcd3",
    script: "python-etcd3-tests.py",
    modules: "etcd3",
    packages: "python3-etcd3",
    minTests: 6,
  },
];

describe("the etcd server with Python clients", () => {
  for (const { title, script, modules, packages, minTests } of CLIENTS) {
    const program = ["python3", "/usr/bin/python3"].find(
      (python) => spawnSync(python, ["-c", `import ${modules}`]).status === 0,
    );
    if (program === undefined) console.warn(`skipped: ${script} (needs ${packages})`);

    it.skipIf(program === undefined)(title, async () => {
      const { fixture, servers } = await startEtcdCluster(createFixture());
      const path = fileURLToPath(new URL(`../support/etcd/${script}`, import.meta.url));
      const args = [path, ...servers.slice(1).map(({ port }) => String(port))];
      const { code, stderr } = await fixture.run(args, {
        program: program!,
        timeoutMs: TIMEOUT_MS,
      });
      // If any test is skipped, unittest adds their number after "OK".
      expect(stderr).toMatch(/^OK$/m);
      expect(Number(/^Ran (\d+) tests/m.exec(stderr)?.[1])).toBeGreaterThanOrEqual(minTests);
      expect(code).toBe(0);
    });
  }
});
