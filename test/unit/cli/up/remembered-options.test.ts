/** Tests how `raft up` combines the command line, the environment and the remembered options. */

import {
  cpSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { ArgumentReader } from "../../../../src/cli/args/argument-reader.ts";
import type { FLAGS } from "../../../../src/cli/args/options.ts";
import { upCommand } from "../../../../src/cli/commands/up.ts";
import { formatCommandHelp } from "../../../../src/cli/help/usage.ts";
import { lockDataDirectory } from "../../../../src/cli/host/local-nodes.ts";
import { readLogSettings } from "../../../../src/cli/output/logger.ts";
import { CHILD_VARIABLE } from "../../../../src/cli/up/node-options.ts";
import { withVariables } from "../../../../src/cli/up/option-variables.ts";
import { optionsPath } from "../../../../src/cli/up/options-file.ts";
import { resolveOptions, saveOptions } from "../../../../src/cli/up/remembered-options.ts";
import { recordCustomDirectory } from "../../../../src/lookup/custom-directories.ts";
import { systemClock } from "../../../../src/os/clock.ts";
import { wipeDirectory } from "../../../../src/storage/offline/real-directory.ts";
import { formatKeyFile } from "../../../../src/transport/key-file.ts";
import { generateKey } from "../../../../src/transport/key.ts";
import { fakeCommandContext, fakeHost } from "../../../support/cli/fake-command-context.ts";
import { createNodeDirectory } from "../../../support/cli/node-directory.ts";
import { parseLine } from "../../../support/cli/run-command.ts";
import { KEY_A, serverOf, writeCredentials } from "../../../support/service/certificates.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

/** A home directory in which `raft up` does everything except run the node. */
class Machine {
  readonly home = temporaryDirectory("options");
  readonly events: string[] = [];
  #starts = 0;

  async resolve(line: string, environment = {}) {
    const { home } = this;
    const paths = { workingDirectory: home, executableDirectory: home, serviceRoot: home };
    const machine = fakeHost({ ...paths, environment, homeDirectory: () => home });
    const argv = line.split(" ").filter((argument) => argument !== "");
    const parsed = await parseLine(upCommand, argv);
    if (parsed.type !== "ok") throw new Error(JSON.stringify(parsed));
    const context = fakeCommandContext(machine, ["up", ...argv], []);
    const given = withVariables(new ArgumentReader(parsed.args, environment), machine);
    const resolved = resolveOptions(given, readLogSettings(given), context);
    return { ...resolved, context, node: resolved.settings.nodes[0] };
  }

  /** Leaves the files of a successful start, and returns the data directory. */
  async start(line: string, { environment = {}, isBootstrapped = true } = {}): Promise<string> {
    const resolved = await this.resolve(line, environment);
    const { id, key, dataDir, dataDirArgument } = resolved.node;
    const { cluster } = key;
    const initialMembers = [{ id, incarnation: "ab".repeat(16) }];
    const bootstrapRecord = isBootstrapped ? { cluster, initialMembers, predecessor: null } : null;
    createNodeDirectory(dataDir, {
      cluster,
      id,
      bootstrapRecord,
      member: isBootstrapped,
      requiresKey: key.auth === "key",
      lastUsedMs: ++this.#starts,
    });
    saveOptions(resolved, ({ event }) => void this.events.push(event), resolved.context);
    if (dataDirArgument !== null) recordCustomDirectory(resolved.context.machine, dataDir);
    return dataDir;
  }

  /** Returns the remembered options that a command would announce. */
  async recall(line: string, environment = {}): Promise<string> {
    const { notice } = await this.resolve(line, environment);
    return (/--.*/.exec(notice ?? "")?.[0] ?? "").replaceAll(this.home, "~");
  }

  writeKey(name: string, cluster: string): string {
    const key = generateKey(cluster, (count) => new Uint8Array(count).fill(7));
    writeFileSync(join(this.home, name), formatKeyFile(key), { mode: 0o600 });
    return join(this.home, name);
  }
}

describe("the options of a port on the network", () => {
  const INSECURE = "--etcd 0.0.0.0:2379 --etcd-advertise http://etcd:2379 --etcd-insecure";
  const FILES = "--tls-cert cert.pem --tls-key key.pem --tls-ca ca.pem";
  const urlOf = async (machine: Machine, line: string) =>
    (await machine.resolve(line)).settings.services[0]!.address;

  const writeKey = (machine: Machine, previousLine: string): void => {
    const path = machine.writeKey("raft.key", "raft");
    writeFileSync(path, readFileSync(path, "utf8").replace("secret", `${previousLine}$&`));
  };

  it.each(["", "previous none\n"])(
    "keep --etcd-insecure only without a key (%j)",
    async (previous) => {
      const machine = new Machine();
      await machine.start(`--id 1 ${INSECURE}`);
      expect(await machine.recall("--id 1")).toBe(INSECURE);
      await expect(machine.resolve("--id 1 --etcd 10.0.0.1:2379")).rejects.toThrow(/has no key/);
      writeKey(machine, previous);
      expect(await urlOf(machine, "--id 1")).toBe("https://etcd:2379");
      expect(await urlOf(machine, "--id 1 --etcd-insecure")).toBe("http://etcd:2379");
      const directory = await machine.start("--id 1 --etcd-insecure");
      expect(readFileSync(optionsPath(directory), "utf8")).not.toContain("insecure");
    },
  );

  it("lose --etcd-insecure from a systemd unit that is older than the key", async () => {
    const machine = new Machine();
    const unit = `--id 1 --cluster raft --data-dir var/lib/raft/raft/1 ${INSECURE}`;
    await machine.start(unit);
    machine.writeKey("raft.key", "raft");
    expect(await urlOf(machine, unit)).toBe("https://etcd:2379");
    expect(await urlOf(machine, `${unit} --key-file raft.key`)).toBe("http://etcd:2379");
  });

  it("replace --etcd-insecure by certificate files, which outlast a closed port", async () => {
    const machine = new Machine();
    writeCredentials(machine.home, await serverOf(KEY_A));
    await machine.start(`--id 1 ${INSECURE}`);
    await expect(machine.resolve(`--id 1 ${FILES}`)).rejects.toThrow(
      /--tls-cert without a cluster key[^]*copy their raft.key[^]*key new[^]*key rotate/,
    );
    writeKey(machine, "previous none\n");
    await machine.start(`--id 1 ${FILES} --http 8443 --http-tls`);
    await machine.start("--id 1 --etcd off --http off");
    expect(await machine.recall("--id 1 --http 8443")).toBe(
      `--http-tls ${FILES.replace(/\w+\.pem/g, "~/$&")}`,
    );
    rmSync(join(machine.home, "raft.key"));
    await expect(machine.resolve("--id 1 --http 8443")).rejects.toThrow(/without a cluster key/);
    await machine.start("--id 1 --tls-cert off");
    await expect(machine.resolve("--id 1 --http 8443")).rejects.toThrow(/has no key/);
  });

  it.each([
    ["--etcd --etcd-insecure", /has no effect/],
    [`--etcd ${FILES}`, /no port uses TLS/],
    [`${INSECURE} ${FILES}`, /no port uses TLS/],
    ["--etcd 0.0.0.0:2379 --tls-cert c --tls-key k", /must be given together/],
    ["--etcd 0.0.0.0:2379 --etcd-advertise etcd:2379", /expected a URL/],
    ["--etcd 0.0.0.0:2379 --etcd-advertise https://0.0.0.0:2379", /clients can connect/],
    ["--http-tls", /without --http/],
  ])("are rejected if they would mislead (%s)", async (line, message) => {
    await expect(new Machine().resolve(`--id 1 ${line}`)).rejects.toThrow(message);
  });
});

describe("the remembered options", () => {
  const DEFINING =
    "--peers lab1 --key-file ~/k --listen 10.0.0.2 --port 7000 --mtu 1000 --http 8080 --http-token-file ~/t --etcd 2379 --ui";

  async function startWithAllOptions() {
    const machine = new Machine();
    machine.writeKey("k", "lab");
    writeFileSync(join(machine.home, "t"), "secret-token");
    const line = `--id 2 ${DEFINING.replaceAll("~/", "").replace(" 2379", "")}`;
    const directory = await machine.start(`${line} -v --election-timeout 9s --size 5`);
    return { machine, directory };
  }

  it("include what defines the node, but no one-time choice and no secret", async () => {
    const { machine, directory } = await startWithAllOptions();
    expect(await machine.recall("--id 2")).toBe(DEFINING);
    const { node } = await machine.resolve("--id 2");
    expect(node).toMatchObject({ port: 7000, verbose: false, key: { cluster: "lab" } });
    expect(readFileSync(optionsPath(directory), "utf8")).not.toMatch(/secret|9s|\w{30}/);
  });

  it.each(DEFINING.match(/--\S+/g)!)("lose %s after it is given the value off", async (flag) => {
    const { machine } = await startWithAllOptions();
    await machine.start(`--id 2 ${flag} off`);
    const recalled = (await machine.recall("--id 2")).split(" ");
    expect(recalled).not.toContain(flag);
    expect(recalled).toContain(flag === "--mtu" ? "--port" : "--mtu");
  });

  it("yield to the environment, which yields to the command line", async () => {
    const machine = new Machine();
    await machine.start("--id 2 --port 1 --http 2 --etcd 3 --peers lab1");
    const environment = { RAFT_PORT: "4", RAFT_HTTP: "5", RAFT_PEERS: "lab2" };
    expect(await machine.recall("--id 2", environment)).toBe("--etcd 3");
    await machine.start("--id 2 --port 6 --peers off", { environment });
    expect(await machine.recall("--id 2")).toBe("--port 6 --http 2 --etcd 3");
  });

  it("include nothing from variables, but the node's data is found again", async () => {
    const machine = new Machine();
    const environment = { RAFT_CLUSTER: "lab", RAFT_PEERS: "lab2", RAFT_UI: "1", RAFT_ETCD: "on" };
    const directory = await machine.start("--id 2", { environment });
    expect(JSON.parse(readFileSync(optionsPath(directory), "utf8")).options).toEqual({});
    expect(await machine.recall("--id 2")).toBe("--cluster lab");
  });

  it("are discarded by --no-remember, which still requires the cluster key", async () => {
    const { machine, directory } = await startWithAllOptions();
    await expect(machine.resolve("--id 2 --no-remember")).rejects.toThrow("CLUSTER_KEY_MISSING");
    const line = "--id 2 --no-remember --key-file k --http 81";
    expect((await machine.resolve(line)).discarded).toContain("--listen 10.0.0.2");
    expect(await machine.start(line)).toBe(directory);
    expect(await machine.recall("--id 2 --key-file k")).toBe("");
  });

  it("keep the port and the proxy of the page while the page is off", async () => {
    const machine = new Machine();
    const options = "--ui-port 8100 --proxy-origin https://lab.example";
    await machine.start(`--id 2 --ui ${options}`);
    expect(await machine.recall("--id 2 --ui off")).not.toMatch(/--ui-port|--proxy-origin/);
    expect(await machine.recall("--id 2 --ui")).toContain(options);
  });

  it("keep the token while the gateway is off, and --ui while it cannot be used", async () => {
    const { machine } = await startWithAllOptions();
    await machine.start("--id 2 --http off --log-level warn");
    expect(await machine.recall("--id 2 --http 81")).toMatch(/--http-token-file ~\/t .* --ui/);
    expect(await machine.recall("--id 2 --print-systemd-unit")).toMatch(/--etcd 2379$/);
  });

  it("outlast a wipe, except for the initial voters, but never pass to another node", async () => {
    const machine = new Machine();
    const line = "--id 1 --data-dir d";
    const directory = await machine.start(`${line} --size 1 --etcd`, { isBootstrapped: false });
    expect(await machine.recall(line)).toBe("--size 1 --etcd 2379");
    expect(await machine.recall(`${line} --voters 1,4`)).toBe("--etcd 2379");
    wipeDirectory(directory);
    expect(await machine.recall(line)).toBe("--etcd 2379");
    expect(await machine.recall("--id 2 --data-dir d")).toBe("");
    expect(await machine.recall(`${line} --cluster other`)).toBe("");
  });

  it("travel with a copy of the data directory", async () => {
    const [first, second] = [new Machine(), new Machine()];
    const directory = await first.start("--id 2 --cluster lab --etcd --data-dir d");
    cpSync(directory, join(second.home, "copy"), { recursive: true });
    expect(await second.recall("--id 2 --data-dir copy")).toBe("--cluster lab --etcd 2379");
  });

  it("do not apply to the node of a systemd unit", async () => {
    const machine = new Machine();
    const link = join(machine.home, "var/lib/raft/raft/2");
    mkdirSync(dirname(link), { recursive: true });
    symlinkSync(await machine.start("--id 2 --etcd --data-dir d"), link);
    expect(await machine.recall("--id 2 --data-dir d")).toBe("");
  });

  it("open the ports of --local only if none of its nodes is running", async () => {
    const machine = new Machine();
    const environment = { [CHILD_VARIABLE]: "1", RAFT_PEERS: "lab1" };
    const directory = await machine.start("--id 1 --local 3 --http 80", { environment });
    expect(await machine.recall("--local 3")).toBe("--http 80");
    expect((await machine.resolve("--id 1")).node.key.cluster).toBe("raft");
    const lock = lockDataDirectory(directory, systemClock);
    onTestFinished(() => lock.release());
    expect(await machine.recall("--local 3")).toBe("");
  });

  it("remain, with a warning, if the new ones cannot be written", async () => {
    const machine = new Machine();
    mkdirSync(`${optionsPath(await machine.start("--id 2 --http 80"))}.new`);
    await machine.start("--id 2 --http 81");
    expect(machine.events).toEqual(["node.options_not_saved"]);
    expect(await machine.recall("--id 2")).toBe("--http 80");
  });

  it.each([
    [/[^]*/, "", /not valid JSON \(OPTIONS_CORRUPT\)/],
    [/[^]*/, "null", /needs the fields .* \(OPTIONS_CORRUPT\)/],
    ['"80"', "80", /not a string \(OPTIONS_CORRUPT\)/],
    ["http", "tls", /does not know the option "tls" \(OPTIONS_CORRUPT\)/],
    ["80", "8x", /invalid value "8x" for --http in \S+options\.json[^]*--http off/],
  ])("are rejected if %s in their file becomes '%s'", async (before, after, message) => {
    const machine = new Machine();
    const path = optionsPath(await machine.start("--id 2 --cluster lab --http 80"));
    writeFileSync(path, readFileSync(path, "utf8").replace(before, after));
    await expect(machine.resolve("--id 2")).rejects.toThrow(message);
  });

  it.each([
    ["raft.key", "", /CLUSTER_KEY_MISSING/],
    ["k", "--key-file k", /does not exist\nThis command is using the remembered options/],
  ])("prevent a start without authentication if %s is gone", async (name, flag, message) => {
    const machine = new Machine();
    const path = machine.writeKey(name, "lab");
    const directory = await machine.start(`--id 2 ${flag}`);
    rmSync(path);
    await expect(machine.resolve("--id 2")).rejects.toThrow(message);
    expect(await machine.start("--id 2 --key-file off")).toBe(directory);
    expect(await machine.start("--id 2")).toBe(directory);
  });
});

describe("chooseNode", () => {
  it("finds the cluster and the data directory of the only node with the ID", async () => {
    const machine = new Machine();
    await machine.start("--id 2 --cluster typo", { isBootstrapped: false });
    await machine.start("--id 2 --cluster lab --data-dir d");
    await machine.start("--id 3 --cluster other");
    expect(await machine.recall("--id 2")).toBe("--cluster lab --data-dir ~/d");
    expect(await machine.recall("--id 2 --cluster new")).toBe("");
  });

  it("lists a command for each node if several have the ID", async () => {
    const machine = new Machine();
    await machine.start("--id 2");
    await machine.start("--id 2 --cluster lab");
    await expect(machine.resolve("--id 2")).rejects.toThrow(
      /more than one node 2\n.*\n.* --id 2 --cluster lab\n.* --id 2 --cluster raft$/,
    );
  });

  it("starts no empty node while the data directory is missing, unless it is forgotten", async () => {
    const machine = new Machine();
    const directory = await machine.start("--id 2 --cluster lab --data-dir d");
    renameSync(directory, `${directory}.unmounted`);
    mkdirSync(directory);
    const failure = await machine.recall("--id 2").catch(String);
    expect(failure).toContain("DATA_DIR_MISSING");
    await machine.resolve("--id 3");
    await machine.resolve("--id 2 --cluster other");
    rmSync(/ rm (\S+)$/.exec(failure)![1]!);
    expect(await machine.recall("--id 2")).toBe("");
  });

  it.each(["abandoned", "wiped"])("follows a node out of its %s default directory", async (how) => {
    const machine = new Machine();
    const home = await machine.start("--id 2", { isBootstrapped: how === "wiped" });
    if (how === "wiped") wipeDirectory(home);
    utimesSync(home, 0, 0);
    await machine.start("--id 2 --data-dir d --etcd");
    expect(await machine.recall("--id 2")).toBe("--etcd 2379 --data-dir ~/d");
  });

  it("prefers the default directory to a trial copy, even after a wipe", async () => {
    const machine = new Machine();
    const directory = await machine.start("--id 2");
    await machine.start("--id 2 --data-dir trial");
    expect(await machine.start("--id 2")).toBe(directory);
    wipeDirectory(directory);
    expect(await machine.start("--id 2")).toBe(directory);
  });

  it.each([
    ["", "prod"],
    ["--cluster lab", "lab"],
  ])("lets a new key file replace only a default name (%s)", async (flag, cluster) => {
    const machine = new Machine();
    await machine.start(`--id 2 ${flag}`);
    machine.writeKey("raft.key", "prod");
    expect((await machine.resolve("--id 2")).node.key.cluster).toBe(cluster);
  });
});

describe("withVariables", () => {
  const help = formatCommandHelp("raft", { ...upCommand, summary: "" });

  it.each(Object.keys(upCommand.args))("reads --%s from the variable of the same name", (name) => {
    const variable = `RAFT_${name.split("-").join("_").toUpperCase()}`;
    const environment = { [variable]: "1" };
    const args = withVariables(new ArgumentReader({}, environment), fakeHost({ environment }));
    expect(args.text(name as keyof typeof FLAGS)).toBe("1");
    expect(help).toContain(`  ${variable} `);
  });

  it("ignores a variable that the command line excludes", async () => {
    const machine = new Machine();
    const environment = { RAFT_ID: "2", RAFT_SIZE: "2" };
    expect((await machine.resolve("", environment)).node.initialVoters).toEqual([1, 2]);
    expect((await machine.resolve("--voters 2", environment)).node.initialVoters).toEqual([2]);
    expect((await machine.resolve("--local 3", environment)).settings.nodes).toHaveLength(3);
  });

  it("takes RAFT_ETCD=on as --etcd, and does not take RAFT_ETCD=1 as port 1", async () => {
    const machine = new Machine();
    const { settings } = await machine.resolve("--id 1", { RAFT_ETCD: "on" });
    expect(settings).toEqual((await machine.resolve("--id 1 --etcd")).settings);
    await expect(machine.resolve("--id 1", { RAFT_ETCD: "1" })).rejects.toThrow("such as 2379");
  });

  it("ignores the RAFT_PORT that Kubernetes sets for a service", async () => {
    const { node } = await new Machine().resolve("--id 1", { RAFT_PORT: "udp://10.96.0.7:7401" });
    expect(node.port).toBeNull();
  });

  it.each(["RAFT_PORT", "RAFT_UI", "RAFT_DETACH"])("names an invalid %s", async (variable) => {
    await expect(new Machine().resolve("--id 1", { [variable]: "x" })).rejects.toThrow(variable);
  });
});
