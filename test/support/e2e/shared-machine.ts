/** A machine on which one account runs a cluster, and others try its ports. Needs root. */
import { join } from "node:path";
import { freePorts } from "../../bench/free-ports.ts";
import { type Account, createAccount } from "./accounts.ts";
import { createFixture } from "./cluster-fixture.ts";

/** The etcd request for the key that `start` stores. */
export const COLOR = `{"key":"${btoa("color")}"}`;
/** The refusal of a user who lacks the cluster key. */
export const NO_KEY = /may not read the cluster's key file/;

/** Creates a machine with four accounts, and chooses the ports of ana's cluster. */
export async function createMachine() {
  const fixture = createFixture({ env: { RAFT_TIMEOUT: "20s" } });
  const root = createAccount(fixture, "root");
  const ana = createAccount(fixture, "ana");
  const ben = createAccount(fixture, "ben");
  const eve = createAccount(fixture, "eve");
  const [http = 0, etcd = 0, spare = 0] = await freePorts(3);
  const curl = async (account: Account, ...args: string[]): Promise<string> =>
    (await fixture.run(["-sg", ...args], { ...account, program: "curl" })).stdout;
  return {
    ...{ fixture, root, ana, ben, eve, http, etcd, spare, curl },
    keyFile: join(ana.cwd, "raft", "raft.key"),
    readLog: (account: Account, host = "127.0.0.1", port = http) =>
      curl(account, `http://${host}:${port}/log`),
    readKey: (account: Account, host = "127.0.0.1") =>
      curl(account, "-d", COLOR, `http://${host}:${etcd}/v3/kv/range`),
    /** Starts ana's cluster with both ports, and stores an entry and a key. */
    start: async (flags: readonly string[], owner = ana, httpHost = "127.0.0.1") => {
      const ports = ["--http", `${httpHost}:${http}`];
      if (!flags.includes("--etcd")) ports.push("--etcd", String(etcd));
      const node = fixture.start(["up", ...flags, ...ports], owner);
      await node.ready();
      await fixture.mustRun(["send", "secret"], owner);
      await fixture.mustRun(["kv", "put", "color", "blue"], owner);
      return node;
    },
  };
}

/** The options for a cluster of one node. */
export const ONE_NODE = ["--id", "1", "--size", "1"];

/** Like {@link createMachine}, but ana has a cluster key. */
export async function createMachineWithKey() {
  const machine = await createMachine();
  await machine.fixture.mustRun(["key", "new", "--key-file", machine.keyFile], machine.ana);
  return machine;
}
