/**
 * Tests which data directory `raft wipe`, `raft recover`, `raft restore` and `raft verify` use on a
 * machine that has several. The directories are written directly, so no node has to run.
 */
import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { systemClock } from "../../src/base/os/clock.ts";
import { orNull } from "../../src/base/os/disk.ts";
import { openRealDisk } from "../../src/base/os/real-disk.ts";
import { lockDataDirectory } from "../../src/cli/host/node-locks.ts";
import { recordCustomDirectory } from "../../src/client/lookup/custom-directories.ts";
import { clusterIdOf } from "../../src/formats/cluster-id.ts";
import { createStorage } from "../../src/storage/open.ts";
import { LOG_LIMITS } from "../../src/storage/types.ts";
import { fakeHost } from "../support/cli/fake-command-context.ts";
import { createNodeDirectory } from "../support/cli/node-directory.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import {
  appendAndFlush,
  BOOTSTRAP_RECORD,
  BOOTSTRAPPED_FIELDS,
  openTestStorage,
  storageOptions,
} from "../support/storage/log-fixture.ts";

/** What a directory contains. The default is a stopped member 1 of "shop" with two entries. */
interface Content {
  readonly cluster?: string;
  readonly id?: number;
  /** The length of the log. With 0, the node has never been part of a cluster. */
  readonly entries?: number;
  /** True for the log of another cluster that has the same name. */
  readonly isUnrelated?: boolean;
  readonly isRunning?: boolean;
  /** False for a directory outside the default location in which `raft up` has never run. */
  readonly isRecorded?: boolean;
  /** What has happened to the directory since it was recorded. */
  readonly loss?: "emptied" | "deleted";
}

/** One command on one machine. All paths are relative to the machine's home directory. */
interface Row {
  readonly data: Readonly<Record<string, Content>>;
  /** Symbolic links and their targets. */
  readonly links?: Readonly<Record<string, string>>;
  /** Further paths in which `raft up` has run. */
  readonly records?: readonly string[];
  /** The value of RAFT_DATA_DIR. */
  readonly variable?: string;
  readonly command: string;
  /** If the command asks: for each command that it prints, the directories which that changes. */
  readonly asks?: readonly (readonly string[])[];
  /** The directories that the command itself changes. The default is none. */
  readonly changes?: readonly string[];
  /** The exit code if the command does not ask. The default is 0. */
  readonly code?: number;
  /** A pattern in standard output and standard error, in which the home directory is "~". */
  readonly prints?: RegExp;
}

const SHOP = "state/raft/shop/1";
const SHOP_2 = "state/raft/shop/2";
const TRIAL = "state/raft/trial/1";
const SERVICE = "var/lib/raft/shop/1";
/** The data of a node from which the rows restore. */
const SOURCE = { source: { isRecorded: false } };

const WIPE: Readonly<Record<string, Row>> = {
  "asks if another cluster has a recorded directory": {
    data: { [SHOP]: {}, disk: { cluster: "trial" } },
    command: "wipe all --yes",
    asks: [[SHOP], ["disk"]],
    prints: /Node 1 of cluster "shop" is in ~\/state.*\n *Node 1 of cluster "trial" is in ~\/disk/,
  },
  "asks if two clusters have the same name, with one command for the default location": {
    data: { [SHOP]: {}, [SHOP_2]: { id: 2 }, "disk/1": {}, "disk/2": { id: 2 } },
    command: "wipe all --cluster shop --yes",
    asks: [[SHOP, SHOP_2], ["disk/1"], ["disk/2"]],
  },
  "asks before it deletes a member if the recorded node has never been part of a cluster": {
    data: { [SHOP]: {}, disk: { entries: 0 } },
    command: "wipe 1 --yes",
    asks: [[SHOP], ["disk"]],
  },
  "asks if only some of the nodes in the default location have been part of a cluster": {
    data: { [SHOP]: { entries: 0 }, [SHOP_2]: { id: 2 }, disk: { cluster: "trial" } },
    command: "wipe all --yes",
    asks: [[SHOP, SHOP_2], ["disk"]],
  },
  "keeps --save-old in the commands for two directories": {
    data: { [SHOP]: {}, disk: {} },
    command: "wipe 1 --save-old old --yes",
    asks: [
      [SHOP, "old"],
      ["disk", "old"],
    ],
  },
  "keeps --save-old in the commands for two IDs": {
    data: { [SHOP]: {}, [SHOP_2]: { id: 2 } },
    command: "wipe --save-old old --yes",
    asks: [
      [SHOP, "old"],
      [SHOP_2, "old"],
    ],
  },
  "tells a service from the user's node with the same ID, also after --data-dir off": {
    data: { [SHOP]: {}, [SERVICE]: {} },
    command: "wipe 1 --data-dir off --yes",
    asks: [[SHOP], [SERVICE]],
  },
  "asks if RAFT_DATA_DIR selects one of two directories of a member": {
    data: { [SHOP]: {}, disk: {} },
    variable: "disk",
    command: "wipe 1 --yes",
    asks: [["disk"], [SHOP]],
  },
  "uses RAFT_DATA_DIR beside a recorded directory of another cluster": {
    data: { disk: {}, other: { cluster: "trial" } },
    variable: "disk",
    command: "wipe all --yes",
    changes: ["disk"],
  },
  "uses the default location with --data-dir off": {
    data: { [SHOP]: {}, disk: {} },
    variable: "disk",
    command: "wipe all --data-dir off --yes",
    changes: [SHOP],
  },
  "ignores a recorded node with another ID": {
    data: { [SHOP]: {}, disk: { id: 2 } },
    command: "wipe 1 --yes",
    changes: [SHOP],
  },
  "ignores a recorded node of another cluster than the named one": {
    data: { [TRIAL]: { cluster: "trial" }, disk: {} },
    command: "wipe all --cluster trial --yes",
    changes: [TRIAL],
  },
  "deletes a node that has never been part of a cluster without offering the real one": {
    data: { [SHOP]: { entries: 0 }, disk: {} },
    command: "wipe 1 --yes",
    changes: [SHOP],
  },
  "ignores records of a deleted directory and of its own target, and an unrecorded copy": {
    data: { [SHOP]: {}, gone: { loss: "deleted" }, copy: { isRecorded: false } },
    links: { alias: SHOP },
    records: ["alias"],
    command: "wipe all --yes",
    changes: [SHOP],
  },
  "names a directory that only a record knows, but neither deletes nor offers it": {
    data: { disk: {} },
    command: "wipe all --yes",
    code: 2,
    prints: /is in ~\/disk \(2 entries, last used .*\n.*add --data-dir DIR.*\n$/,
  },
  "says that a candidate is running": {
    data: { [SHOP]: {}, disk: { cluster: "prod", isRunning: true } },
    command: "wipe all --yes",
    code: 2,
    prints: /"prod" is in ~\/disk \(2 entries, running\)/,
  },
  "names the nodes below the --data-dir of raft up --local, but deletes none": {
    data: { "disk/1": {}, "disk/2": { id: 2 } },
    command: "wipe all --data-dir disk --yes",
    code: 2,
    prints: /one node at a time.* ~\/disk\/1 or ~\/disk\/2/,
  },
  "follows no link in the user's default location": {
    data: { disk: {} },
    links: { [TRIAL]: "disk" },
    records: [TRIAL],
    command: "wipe all --cluster trial --yes",
    code: 2,
  },
  "follows a service's link to a recorded directory": {
    data: { disk: {} },
    links: { [SERVICE]: "disk" },
    command: "wipe 1 --yes",
    changes: ["disk"],
  },
};

const RECOVER: Readonly<Record<string, Row>> = {
  "asks if a recorded directory has a newer log": {
    data: { [SHOP]: {}, disk: { entries: 3 } },
    command: "recover --yes",
    asks: [["disk"], [SHOP]],
    prints:
      /in ~\/disk: last index 3,.*\n.* in ~\/state\/raft\/shop\/1: last index 2,.*\n.*run one of/,
  },
  "asks if a recorded directory has an unrelated log": {
    data: { [SHOP]: {}, disk: { entries: 1, isUnrelated: true } },
    command: "recover --yes",
    asks: [[SHOP], ["disk"]],
  },
  "asks if only a record names a stopped node": {
    data: { disk: {} },
    command: "recover --yes",
    asks: [["disk"]],
  },
  "ignores recorded logs that are not newer, and names its directory": {
    data: { [SHOP]: {}, older: { entries: 1 }, equal: {}, empty: { entries: 0 } },
    command: "recover --yes",
    changes: [SHOP],
    prints: /Directory: ~\/state\/raft\/shop\/1\n/,
  },
  "takes a running node in a recorded directory, even beside an unrelated log": {
    data: { disk: { isRunning: true }, other: { entries: 3, isUnrelated: true } },
    command: "recover",
    code: 2,
    prints: /Directory: ~\/disk\n[^]*confirmation is required/,
  },
  "asks if a stopped node has a newer log than the running one": {
    data: { disk: { isRunning: true }, other: { entries: 3 } },
    command: "recover",
    code: 2,
    prints: /cannot tell which directory/,
  },
  "uses the default location with --data-dir off": {
    data: { [SHOP]: {}, disk: { entries: 3 } },
    command: "recover --data-dir off --yes",
    changes: [SHOP],
    prints: /--id 1 --cluster shop --data-dir off\n/,
  },
  "takes no running node outside the default location with --data-dir off": {
    data: { disk: { isRunning: true } },
    command: "recover --data-dir off",
    code: 2,
    prints: /no log of cluster "shop" was found/,
  },
  "uses RAFT_DATA_DIR beside a newer log": {
    data: { disk: {}, other: { entries: 3 } },
    variable: "disk",
    command: "recover --yes",
    changes: ["disk"],
  },
  "follows a service's link to a recorded directory": {
    data: { disk: {} },
    links: { [SERVICE]: "disk" },
    command: "recover --yes",
    changes: ["disk"],
  },
};

const RESTORE: Readonly<Record<string, Row>> = {
  "asks if the node has data in a recorded directory": {
    data: { ...SOURCE, disk: {} },
    command: "restore source --id 1 --save-old old",
    asks: [["disk", "old"], [SHOP]],
  },
  "asks if the recorded directory is empty": {
    data: { ...SOURCE, disk: { loss: "emptied" } },
    command: "restore source --id 1",
    asks: [["disk"], [SHOP]],
  },
  "asks if the recorded directory is missing": {
    data: { ...SOURCE, disk: { loss: "deleted" } },
    command: "restore source --id 1",
    asks: [["disk"], [SHOP]],
  },
  "does not ask about its source": {
    data: { disk: {} },
    links: { source: "disk" },
    command: "restore source --id 1",
    changes: [SHOP],
  },
  "ignores the directories of another ID": {
    data: { ...SOURCE, disk: { id: 2 }, other: { id: 3, loss: "emptied" } },
    command: "restore source --id 1",
    changes: [SHOP],
  },
  "ignores the directories of the original cluster if the new one has another name": {
    data: { ...SOURCE, disk: {}, other: { loss: "emptied" } },
    command: "restore source --id 1 --cluster trial",
    changes: [TRIAL],
  },
  "uses the default location with --data-dir off, and repeats that option for the start": {
    data: { ...SOURCE, disk: {} },
    variable: "disk",
    command: "restore source --id 1 --data-dir off",
    changes: [SHOP],
    prints: /--id 1 --cluster shop --data-dir off\n/,
  },
  "uses RAFT_DATA_DIR beside another directory of the node": {
    data: { ...SOURCE, disk: {}, other: {} },
    variable: "disk",
    command: "restore source --id 1 --save-old old",
    changes: ["disk", "old"],
  },
  "refuses RAFT_DATA_DIR if it has another cluster's data, even with --save-old": {
    data: { ...SOURCE, disk: {} },
    variable: "disk",
    command: "restore source --id 1 --cluster trial --save-old old",
    code: 8,
    prints: /~\/disk: it belongs to node 1 of cluster "shop"\n.*"trial" its own directory.*\n$/,
  },
  "names the cluster that owns its --data-dir, and does not advise stopping that node": {
    data: { ...SOURCE, disk: { isRunning: true } },
    command: "restore source --id 1 --cluster trial --data-dir disk",
    code: 8,
    prints: /^error: .* it belongs to node 1 of cluster "shop"\n.*its own directory.*\n$/,
  },
  "refuses a link in the default location that leads to another cluster's data": {
    data: { ...SOURCE, disk: {} },
    links: { [TRIAL]: "disk" },
    command: "restore source --id 1 --cluster trial --data-dir off --save-old old",
    code: 8,
    prints: /it belongs to node 1 of cluster "shop"/,
  },
  "ends with the steps of a trial if the new cluster has another name": {
    data: SOURCE,
    command: "restore source --id 1 --cluster trial",
    changes: [TRIAL],
    prints: / --port off --http off --etcd off\n[^]*\nIf you mean to rename cluster "shop" .*\n$/,
  },
  "has no such steps if the name stays": {
    data: SOURCE,
    command: "restore source --id 1",
    changes: [SHOP],
    prints: /add-the-other-nodes\n$/,
  },
  "names the running owner even with --data-dir and --save-old": {
    data: { ...SOURCE, disk: { isRunning: true } },
    command: "restore source --id 1 --cluster trial --data-dir disk --save-old old",
    code: 8,
    prints: /^warning: ~\/disk belongs to node 1 of cluster "shop"\n[^]*is in use/,
  },
  "renames a cluster in place if the command line has --data-dir and --save-old": {
    data: { ...SOURCE, disk: {} },
    command: "restore source --id 1 --cluster trial --data-dir disk --save-old old",
    changes: ["disk", "old"],
    prints: /node 1 of cluster "shop"\n +With --save-old, the new cluster "trial" replaces that/,
  },
  "prints the usual steps and a caution about the ports after a rename in place": {
    data: { ...SOURCE, disk: {} },
    command: "restore source --id 1 --cluster trial --data-dir disk --save-old old",
    changes: ["disk", "old"],
    prints: /add-the-other-nodes\nCaution: If cluster "shop" .*\n +--port off --http off/,
  },
  "writes through a recorded link in the default location": {
    data: { ...SOURCE, "disk/1": { isRecorded: false } },
    links: { "state/raft/shop": "disk" },
    records: [SHOP],
    command: "restore source --id 1 --save-old old",
    changes: ["disk/1", SHOP, "old"],
  },
  "follows a service's link to a recorded directory that is empty": {
    data: { ...SOURCE, disk: { loss: "emptied" } },
    links: { [SERVICE]: "disk" },
    command: "restore source --id 1",
    changes: ["disk"],
  },
};

const VERIFY: Readonly<Record<string, Row>> = {
  "checks the default location, and names the recorded directory that it has skipped": {
    data: { [SHOP]: {}, disk: { cluster: "trial" } },
    command: "verify",
    prints: /No corruption found[^]*was not checked\n.*\n.* verify ~\/disk\n$/,
  },
  "names a recorded directory if the default location is empty": {
    data: { disk: {} },
    command: "verify",
    code: 2,
    prints: / verify ~\/disk\n/,
  },
  "names no directory that it has checked through a service's link, or of another cluster": {
    data: { disk: {}, other: { cluster: "trial" } },
    links: { [SERVICE]: "disk" },
    command: "verify --cluster shop",
    prints: /No corruption found.\n$/,
  },
  "prints nothing with -q": { data: { [SHOP]: {}, disk: {} }, command: "verify -q", prints: /^$/ },
};

/** Writes the data of a node. */
async function createNode(directory: string, content: Content): Promise<void> {
  const { cluster = "shop", id = 1, entries = 2, isUnrelated = false } = content;
  if (entries === 0) return void createNodeDirectory(directory, { cluster, id });
  const initialMembers = BOOTSTRAP_RECORD.initialMembers.slice(0, isUnrelated ? 2 : 3);
  const bootstrapRecord = { ...BOOTSTRAP_RECORD, cluster, initialMembers };
  const options = { bootstrapRecord, logId: clusterIdOf(bootstrapRecord) };
  const disk = openRealDisk(directory, true);
  expect(createStorage(storageOptions(disk, LOG_LIMITS, options)).ok).toBe(true);
  const { log, hardStateFile } = openTestStorage(disk, LOG_LIMITS, options);
  for (let index = 1; index <= entries; index++) await appendAndFlush(log, 1, [`entry ${index}`]);
  log.close();
  hardStateFile.close();
  createNodeDirectory(directory, { ...BOOTSTRAPPED_FIELDS, bootstrapRecord, cluster, id });
}

/** Creates the machine of a row, and returns a function that runs a command line on it. */
async function createMachine({ data, links = {}, records = [], variable }: Row) {
  const fixture = createFixture({ env: { RAFT_CLUSTER: "" } });
  const pathOf = (name: string): string => join(fixture.directory, name);
  const host = fakeHost({ environment: fixture.env });
  for (const [name, content] of Object.entries(data)) await createNode(pathOf(name), content);
  for (const [name, target] of Object.entries(links)) {
    mkdirSync(dirname(pathOf(name)), { recursive: true });
    symlinkSync(pathOf(target), pathOf(name));
  }
  const recorded = Object.keys(data).filter(
    (name) => !/^(state|var)\//.test(name) && data[name]!.isRecorded !== false,
  );
  for (const name of [...recorded, ...records]) recordCustomDirectory(host, pathOf(name));
  // No command may fail because of a record that it cannot read.
  mkdirSync(pathOf("state/raft/.data-dirs/unreadable"), { recursive: true });
  writeFileSync(pathOf("state/raft/.data-dirs/invalid"), "invalid");
  for (const [name, { loss, isRunning }] of Object.entries(data)) {
    if (loss !== undefined) rmSync(pathOf(name), { recursive: true });
    if (loss === "emptied") mkdirSync(pathOf(name));
    const lock = isRunning === true ? lockDataDirectory(pathOf(name), systemClock) : null;
    onTestFinished(() => lock?.release());
  }

  // Each of the commands changes the identity file of the directory that it uses.
  const watched = [...new Set([...Object.keys(data), SHOP, TRIAL, "old"])];
  const readIdentities = () =>
    watched.map((name) => orNull(() => readFileSync(pathOf(`${name}/identity`), "hex")));
  const env = { RAFT_DATA_DIR: variable === undefined ? "" : pathOf(variable) };
  return async (commandLine: string) => {
    const before = readIdentities();
    const args = commandLine.replaceAll("~", fixture.directory).split(" ");
    const { code, stdout, stderr } = await fixture.run(args, { env, cwd: fixture.directory });
    const after = readIdentities();
    const changes = watched.filter((_, at) => before[at] !== after[at]);
    return { code, changes, output: `${stdout}${stderr}`.replaceAll(fixture.directory, "~") };
  };
}

describe.each(Object.entries({ wipe: WIPE, recover: RECOVER, restore: RESTORE, verify: VERIFY }))(
  "raft %s",
  (name, rows) => {
    it.each(Object.entries(rows))("%s", async (_, row) => {
      const { command, asks, changes = [], prints = /(?:)/ } = row;
      const { output, ...outcome } = await (await createMachine(row))(command);
      expect(outcome, output).toEqual({ code: asks === undefined ? (row.code ?? 0) : 2, changes });
      expect(output).toMatch(prints);
      if (asks === undefined) return;
      const offered = output.match(new RegExp(`(?<=^ +\\S*raft )${name} .*`, "gm")) ?? [];
      const outcomes = [];
      for (const each of offered) outcomes.push(await (await createMachine(row))(each));
      expect(outcomes, output).toMatchObject(asks.map((each) => ({ code: 0, changes: each })));
    });
  },
);
