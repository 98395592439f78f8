/**
 * Checks that an executable works on this machine: three nodes with a cluster key store data, also
 * under a lock, and still have it after the leader is killed and after a restart. Needs only Bun,
 * on any platform.
 *
 *     bun build/smoke.ts EXECUTABLE
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

/** The time after which any process of this script is killed. */
const PROCESS_TIMEOUT_MS = 180_000;
const NODE_IDS = [1, 2, 3];

assert(process.argv[2] !== undefined, "Usage: bun build/smoke.ts EXECUTABLE");
const executable = resolve(process.argv[2]);
const directory = mkdtempSync(join(tmpdir(), "raft-smoke-"));
const probe = await Bun.udpSocket({ hostname: "127.0.0.1" });
const env = {
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("RAFT_"))),
  HOME: directory,
  XDG_STATE_HOME: directory,
  LOCALAPPDATA: directory,
  RAFT_ENV_FILE: "off",
  RAFT_CLUSTER: "smoke",
  RAFT_KEY_FILE: join(directory, "raft.key"),
  RAFT_LOOPBACK: "1",
  RAFT_MULTICAST_PORT: String(probe.port),
};
probe.close();
const options = { env, stderr: "inherit", timeout: PROCESS_TIMEOUT_MS } as const;
const nodes = new Map<number, Bun.Subprocess>();

function raft(...args: readonly string[]): string {
  console.log(`$ raft ${args.join(" ")}`);
  const { exitCode, stdout } = Bun.spawnSync([executable, ...args], options);
  assert.equal(exitCode, 0, `the command exited with ${exitCode}\n${stdout}`);
  return stdout.toString().trim();
}

function request(...args: readonly string[]): string {
  return raft(...args, "--timeout", "60s");
}

/** Starts all nodes, and returns the ID of the leader. */
function startCluster(): number {
  for (const id of NODE_IDS) {
    const command = [executable, "up", "--id", String(id)];
    nodes.set(id, Bun.spawn(command, { ...options, stdout: "inherit" }));
  }
  return Number(/\d+/.exec(request("leader", "--wait"))?.[0]);
}

async function kill(id: number): Promise<void> {
  nodes.get(id)?.kill("SIGKILL");
  await nodes.get(id)?.exited;
}

try {
  assert.match(raft("version"), /^raft \d/);
  assert.match(raft("help", "licenses"), /JavaScriptCore/);
  // A trimmed runtime could lack what the lookups, the page or the rule switches need.
  assert.match(raft("_lookup", "localhost"), /127\.0\.0\.1/);
  raft("simulate", "--html", join(directory, "playground.html"));
  assert.match(raft("simulate", "--scenario", "double-vote", "--json"), /"durable-vote"/);
  raft("key", "new");
  const leader = startCluster();
  assert(nodes.has(leader), "the cluster reported no leader");
  request("send", "olá");
  const put = ["kv", "put", "color", "blue", "--timeout", "60s"];
  if (process.platform === "win32") raft(...put);
  else raft("lock", "paint", "--", executable, ...put);
  await kill(leader);
  request("send", "after the failover");
  await Promise.all(NODE_IDS.map(kill));
  startCluster();
  assert.match(request("log"), /olá[^]*after the failover/);
  assert.equal(request("kv", "get", "color"), "blue");
  console.log("The smoke test passed.");
} finally {
  await Promise.all(NODE_IDS.map(kill));
  rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
}
