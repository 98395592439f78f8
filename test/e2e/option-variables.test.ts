/** Tests the options that come from environment variables. */

import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";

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
