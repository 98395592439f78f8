/** Tests the options of a node that a container or a service manager runs. */

import { spawnSync } from "node:child_process";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, type RunOptions, until } from "../support/e2e/cluster-fixture.ts";
import { freePort } from "../support/sockets.ts";

/** The means to run a command as the main process of a systemd service, or of a container. */
const SERVICE = ["sh", "-c", 'export SYSTEMD_EXEC_PID=$$; exec "$0" "$@"'];
const CONTAINER = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child"];
const hasNamespaces = spawnSync("unshare", [...CONTAINER.slice(1), "true"]).status === 0;

/** Starts node 1 with an unauthenticated etcd port, and then again without any option. */
async function expectPortToClose(first: (address: string) => RunOptions & { flags?: string[] }) {
  const fixture = createFixture();
  const port = await freePort();
  const { flags = [], ...options } = first(`0.0.0.0:${port}`);
  const isOpen = () => fetch(`http://127.0.0.1:${port}/version`).then(Boolean, () => false);
  const node = fixture.start(["up", "--id", "1", "--size", "1", ...flags], options);
  await node.ready();
  await until("the port is open", isOpen);
  await fixture.mustRun(["stop", "1"]);
  await node.exited;
  await fixture.start(["up", "--id", "1"], { ...options, env: {} }).ready();
  await fixture.mustRun(["kv", "put", "color", "blue"]);
  expect(await isOpen()).toBe(false);
}

/** Returns the variables that Kubernetes generates for a service, and Docker for a link. */
function linkVariables(service: string, protocol: string): [string, string][] {
  const name = service.toUpperCase().replaceAll("-", "_");
  const port = `${name}_PORT_2379_${protocol.toUpperCase()}`;
  const url = `${protocol}://10.96.0.7:2379`;
  return Object.entries({
    [`${name}_SERVICE_HOST`]: "10.96.0.7",
    [`${name}_SERVICE_PORT`]: "2379",
    [`${name}_SERVICE_PORT_ETCD`]: "2379",
    [`${name}_PORT`]: url,
    [port]: url,
    [`${port}_PROTO`]: protocol,
    [`${port}_PORT`]: "2379",
    [`${port}_ADDR`]: "10.96.0.7",
    [`${name}_NAME`]: `/app/${service}`,
    [`${name}_ENV_RAFT_ID`]: "7",
  });
}

describe("the variables of service links", () => {
  it.each(["tcp", "udp", "sctp"])("affect no node, unit or command (%s)", async (protocol) => {
    const suffixes = ["", "-etcd", "-http", "-ui", "-0", "-peers", "-cluster", "-multicast"];
    const variables = suffixes.flatMap((suffix) => linkVariables(`raft${suffix}`, protocol));
    const fixture = createFixture({ env: Object.fromEntries(variables) });
    await fixture.up(1, "--size", "1").ready();
    await fixture.mustRun(["kv", "put", "color", "blue"]);
    expect(await fixture.mustRun(["up", "--id", "2", "--print-systemd-unit"])).not.toContain(
      "10.96.0.7",
    );
  });
});

describe("an option that the operator deletes", () => {
  const flagsFor = (address: string) => ["--etcd", address, "--etcd-insecure"];

  it("no longer applies if it was a variable", () =>
    expectPortToClose((address) => ({ env: { RAFT_ETCD: address, RAFT_ETCD_INSECURE: "1" } })));

  it("no longer applies if it was an argument of any systemd service", () =>
    expectPortToClose((address) => ({ flags: flagsFor(address), wrapper: SERVICE })));

  it.skipIf(!hasNamespaces)("no longer applies if it was an argument of a container", () =>
    expectPortToClose((address) => ({ flags: flagsFor(address), wrapper: CONTAINER })),
  );
});

describe("a remembered option", () => {
  it("is logged at every level, and so is its end", async () => {
    const fixture = createFixture();
    await fixture.up(1, "--size", "1", "--mtu", "1000").ready();
    await fixture.node(1).stop();
    await fixture.up(1, "--log-level", "error").waitForLine(/remembered options --mtu 1000/);
    await fixture.node(1).stop();
    const service = fixture.start(["up", "--id", "1"], { wrapper: SERVICE });
    await service.waitForLine(/WARN .* forgetting the options .*: --mtu 1000/);
  });
});

describe("an error that a variable has caused", () => {
  it.each([
    ["RAFT_KEY_FILE", "/nope", 2],
    ["RAFT_CLUSTER", "prod", 3],
  ])("names %s", async (name, value, code) => {
    const args = ["status", "--timeout", "1s"];
    const options = { env: { [name]: value } };
    await expectFailure(createFixture(), args, code, `environment variable ${name}`, options);
  });
});
