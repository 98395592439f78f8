/** Tests how `RaftClient.connect` finds the cluster and key that its options do not specify. */

import { spawnSync } from "node:child_process";
import { chmodSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { hostname } from "node:os";
import { dirname, join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { resolveConnectOptions } from "../../../src/client/connect-options.ts";
import {
  type ConnectOptions,
  formatKeyFile,
  generateKey,
  unauthenticatedKey,
} from "../../../src/index.ts";
import { programDirectory } from "../../../src/client/lookup/key-file.ts";
import { machineBootId } from "../../../src/base/os/host.ts";
import { acquireLock } from "../../../src/storage/directory/lock.ts";
import { fakeHost } from "../../support/cli/fake-command-context.ts";
import { createNodeDirectory } from "../../support/cli/node-directory.ts";
import { temporaryDirectory } from "../../support/temporary-directory.ts";

/** Creates a machine whose files are all in a temporary directory. */
function createMachine(environment: Record<string, string> = {}) {
  const root = temporaryDirectory("connect");
  const host = fakeHost({
    environment: { XDG_CONFIG_HOME: root, XDG_STATE_HOME: join(root, "state"), ...environment },
    executableDirectory: null,
    workingDirectory: root,
    serviceRoot: root,
  });
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text, { mode: 0o600 });
  };
  return {
    root,
    host,
    write,
    resolve: (options: ConnectOptions = {}) => resolveConnectOptions(options, () => host),
    writeKey: (path: string, cluster: string) => {
      const key = generateKey(cluster);
      write(path, formatKeyFile(key));
      return key;
    },
    /** Creates stopped nodes that were used in this order. The one of "unformed" never joined. */
    addStoppedNodes(clusters: readonly string[]) {
      const initialMembers = [{ id: 1, incarnation: "ab".repeat(16) }];
      for (const [lastUsedMs, cluster] of clusters.entries()) {
        const member = cluster !== "unformed";
        const bootstrapRecord = member ? { cluster, initialMembers, predecessor: null } : null;
        const identity = { cluster, id: 1, member, bootstrapRecord, lastUsedMs };
        createNodeDirectory(join(root, "state", "raft", cluster, "1"), identity);
      }
    },
    /** Locks the data directory of a node in the name of the process `pid`. */
    lockNode(cluster: string, pid = process.pid) {
      const holder = { user: "ana", host: hostname(), pid, address: "", sinceMs: 0 };
      const directory = join(root, "state", "raft", cluster, "1");
      const result = acquireLock(directory, { ...holder, machineBootId: machineBootId() });
      if (!result.ok) throw new Error(`${directory} is locked`);
      onTestFinished(() => result.lock.abandon());
      return result.lock;
    },
  };
}

function lookupFailure(message: RegExp): unknown {
  return expect.objectContaining({
    code: "LOOKUP_FAILED",
    message: expect.stringMatching(message),
  });
}

describe("resolveConnectOptions", () => {
  it('chooses the unauthenticated cluster "raft" if nothing else is configured', () => {
    expect(createMachine().resolve().key).toMatchObject({ cluster: "raft", auth: "none" });
  });

  it("reads the environment variables, unless options override them", () => {
    const clusterId = "ab".repeat(16);
    const machine = createMachine({
      RAFT_CLUSTER: "g4",
      RAFT_CLUSTER_ID: `g4:${clusterId}`,
      RAFT_KEY_FILE: "first.key",
      RAFT_PEERS: "lab-07, lab-08:7402",
      RAFT_LOOPBACK: "1",
      RAFT_MULTICAST_PORT: "7000",
    });
    const first = machine.writeKey("first.key", "g4");
    const second = machine.writeKey("second.key", "g4");
    expect(machine.resolve()).toMatchObject({
      key: { cluster: "g4", client: first.client },
      clusterId,
      peers: ["lab-07", "lab-08:7402"],
      loopbackOnly: true,
      multicastPort: 7_000,
    });
    const network = { peers: [], loopbackOnly: false, multicastPort: 7_001 };
    expect(machine.resolve({ ...network, cluster: "g5", keyFile: "second.key" })).toMatchObject({
      ...network,
      key: { cluster: "g5", client: second.client },
      clusterId: undefined,
    });
  });

  it("does not examine the machine if the options include a key", () => {
    const key = unauthenticatedKey("g4");
    expect(resolveConnectOptions({ key }, () => expect.unreachable())).toEqual({ key });
  });

  it("takes the cluster from the user's key file, and follows a change of that file", () => {
    const machine = createMachine();
    const { client } = machine.writeKey("raft/raft.key", "g4");
    const { key, reloadKey } = machine.resolve();
    expect(key).toMatchObject({ cluster: "g4", client });
    const rotated = machine.writeKey("raft/raft.key", "g4");
    expect(reloadKey?.()?.client).toEqual(rotated.client);
  });

  it("uses the key of the only installed service", () => {
    const machine = createMachine();
    const { client } = machine.writeKey("etc/raft/orders/raft.key", "orders");
    expect(machine.resolve().key).toMatchObject({ cluster: "orders", client });
  });

  it("chooses the only running cluster, and ignores stopped and crashed nodes", () => {
    const machine = createMachine();
    machine.lockNode("stopped").release();
    machine.lockNode("crashed", spawnSync(process.execPath, ["--version"]).pid).abandon();
    machine.lockNode("local");
    expect(machine.resolve().key.cluster).toBe("local");
  });

  it.each([
    [["g4"], "g4"],
    [["local"], "local"],
    [["local", "unformed"], "unformed"],
    [["local", "unformed", "g4"], "g4"],
  ])("chooses among the stopped clusters %j the cluster %s", (clusters, expected) => {
    const machine = createMachine();
    machine.addStoppedNodes(clusters);
    expect(machine.resolve().key.cluster).toBe(expected);
  });

  it.each(["g5", "local"])(
    "refuses to choose between a stopped cluster and a later %s",
    (later) => {
      const machine = createMachine();
      machine.addStoppedNodes(["g4", later]);
      expect(() => machine.resolve()).toThrow(lookupFailure(/more than one cluster/));
    },
  );

  it("prefers an installed service to the stopped demo", () => {
    const machine = createMachine();
    machine.addStoppedNodes(["local"]);
    machine.writeKey("etc/raft/orders/raft.key", "orders");
    expect(machine.resolve().key.cluster).toBe("orders");
  });

  it("lists the clusters if several are running and none is named", () => {
    const machine = createMachine();
    machine.lockNode("g4");
    machine.lockNode("g5");
    expect(machine.resolve).toThrow(
      lookupFailure(/option cluster or RAFT_CLUSTER to "g4" or "g5"/),
    );
    expect(machine.resolve({ cluster: "g5" }).key.cluster).toBe("g5");
  });

  it.each([
    ["RAFT_CLUSTER", "two words"],
    ["RAFT_CLUSTER_ID", "g4"],
    ["RAFT_PEERS", "lab-07:99999"],
    ["RAFT_MULTICAST_PORT", "0"],
  ])("names the variable %s if its value is invalid", (variable, value) => {
    expect(createMachine({ [variable]: value }).resolve).toThrow(
      lookupFailure(
        new RegExp(`^invalid value "${value}" (in|for the environment variable) ${variable}: `),
      ),
    );
  });

  it("fails instead of connecting without a key if the key file is unusable", () => {
    const machine = createMachine();
    expect(() => machine.resolve({ keyFile: "missing.key" })).toThrow(
      lookupFailure(/missing\.key does not exist/),
    );
    machine.write("raft/raft.key", "not a key");
    expect(machine.resolve).toThrow(lookupFailure(/^invalid key file /));
    chmodSync(join(machine.root, "raft/raft.key"), 0o644);
    expect(machine.resolve).toThrow(lookupFailure(/every user .*\n.*\n +chmod 600 /));
  });
});

describe("resolveConnectOptions with a raft.env", () => {
  it("uses the file after the options and the environment", () => {
    const text = "RAFT_CLUSTER=g4\nRAFT_PEERS=lab1\nRAFT_ETCD=on\n";
    const [plain, overridden] = [createMachine(), createMachine({ RAFT_PEERS: "off" })];
    for (const machine of [plain, overridden]) machine.write("raft/raft.env", text);
    expect(plain.resolve()).toMatchObject({ key: { cluster: "g4" }, peers: ["lab1"] });
    expect(plain.resolve({ cluster: "g5" }).key.cluster).toBe("g5");
    expect(overridden.resolve().peers).toBeUndefined();
  });

  it("names an invalid file, unless the options include a key", () => {
    const { write, resolve } = createMachine();
    write("raft/raft.env", "RAFT_CLUSTER=a b");
    expect(() => resolve()).toThrow(/RAFT_CLUSTER in \S+raft\.env/);
    expect(resolve({ key: generateKey("g4") }).key.cluster).toBe("g4");
  });
});

describe("programDirectory", () => {
  it.each([
    { command: "node main", start: "app/main", main: "app/main.js" },
    { command: "tsx main", start: "app/main", main: "app/main.ts" },
    { command: "node app, beside a folder app", start: "app", main: "app.js" },
    { command: "node .", start: "app", main: "app/index.js" },
    { command: "node .", start: "app", main: "app/dist/a.mjs", field: "dist/a.mjs" },
    { command: "node .", start: "app", main: "app/dist/index.js", field: "dist" },
    { command: "pm2", start: "bin/launcher.js", main: "app/main.js", pm2: "app/main.js" },
    { command: "pm2 start npm", start: "app/main.js", main: "app/main.js", pm2: "bin/launcher.js" },
  ])("finds a file next to $main under $command", ({ start, main, field, pm2 }) => {
    const { root, host, write } = createMachine();
    for (const path of ["bin/launcher.js", main, join(dirname(main), "raft.env")]) write(path, "");
    write("app/package.json", JSON.stringify({ main: field }));
    if (pm2 !== undefined) write(join(dirname(pm2), "raft.env"), "");
    const environment = pm2 === undefined ? {} : { pm_exec_path: join(root, pm2) };
    const directory = programDirectory(join(root, start), "raft.env", { ...host, environment });
    expect(directory).toBe(join(root, dirname(main)));
  });

  it("prefers a key next to the main file to the directory of the raft command", () => {
    const { root, host, write, writeKey } = createMachine();
    const mainFile = join(root, "app", "main.js");
    write("app/main.js", "");
    expect(programDirectory(mainFile, "raft.key", host)).toBeNull();

    write("opt/raft", "");
    mkdirSync(join(root, "bin"));
    symlinkSync(join(root, "opt", "raft"), join(root, "bin", "raft"));
    const withCommand = { ...host, environment: { PATH: `${root}/app:${root}/bin` } };
    expect(programDirectory(mainFile, "raft.key", withCommand)).toBe(join(root, "opt"));

    writeKey("app/raft.key", "g4");
    expect(programDirectory(mainFile, "raft.key", withCommand)).toBe(join(root, "app"));
  });
});
