/** Tests large frames between machines whose MTU is 1,500 bytes, with and without offload. */
import { describe, expect, it } from "vitest";
import { OFFLOAD_VARIABLE } from "../../src/base/os/host.ts";
import { createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";
import { buildWithJit } from "../support/e2e/patched-build.ts";

const TIMEOUT = ["--timeout", "20s"];

/** Returns a counter of a host's network stack, by its names in /proc/net/snmp. */
async function readCounter(host: LanHost, protocol: string, name: string): Promise<number> {
  const lines = (await host.mustRun(["/proc/net/snmp"], { program: "cat" })).split("\n");
  const [names, values] = lines
    .filter((line) => line.startsWith(`${protocol}:`))
    .map((line) => line.split(" "));
  return Number(values![names!.indexOf(name)]);
}

async function startNodeAndClient(): Promise<[node: LanHost, client: LanHost]> {
  const [node, client] = createLan(2) as [LanHost, LanHost];
  await node.bootstrap(1, "--insecure");
  return [node, client];
}

describe.skipIf(noLanReason !== null)("large frames behind an MTU of 1,500 bytes", () => {
  it.each([
    ["take fewer sends than datagrams by default", {}, true],
    ["take one send per datagram if offload is disabled", { [OFFLOAD_VARIABLE]: "off" }, false],
    ["take one send per datagram without bun:ffi", { BUN_JSC_useJIT: "0" }, false],
  ])("%s", async (_, env, isOffloaded) => {
    const [node, client] = await startNodeAndClient();
    const stdin = `${"x".repeat(30_000)}\n`.repeat(200);
    // Only an executable with the just-in-time compiler can lack bun:ffi.
    const program = "BUN_JSC_useJIT" in env ? buildWithJit() : client.executable;
    await client.mustRun(["send", "-", ...TIMEOUT], { env, stdin, program });
    // The kernel counts a batch as one datagram when it is sent, and as many when it is received.
    const sends = await readCounter(client, "Udp", "OutDatagrams");
    const datagrams = await readCounter(node, "Udp", "InDatagrams");
    expect(datagrams - sends > 500).toBe(isOffloaded);
    expect((await client.mustRun(["log", "--raw"], { env, program })) === stdin).toBe(true);
    for (const host of [node, client]) expect(await readCounter(host, "Ip", "FragCreates")).toBe(0);
  });
});
