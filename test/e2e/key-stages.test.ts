/**
 * Gives the unfinished key file of a rotation to each kind of process that reads a key file, at
 * each stage of that rotation, and checks which keys the process accepts.
 */
import { copyFileSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { formatKeyFile, parseKeyFile } from "../../src/network/transport/key-file.ts";
import { StartError } from "../../src/node/start-error.ts";
import { NodeProcess } from "../../src/npm/node-process.ts";
import { DEFAULT_TIMINGS } from "../../src/node/types.ts";
import type { CredentialPaths } from "../../src/service/tls/files.ts";
import { freePorts } from "../bench/free-ports.ts";
import { createFixture, until } from "../support/e2e/cluster-fixture.ts";

type Outcome = "both keys" | "the new key" | "no start";

/**
 * A cluster whose only voter, node 1, follows "current.key". The rotation under test starts from
 * "old.key" or from no key, and leaves the copy "unfinished.key" behind.
 */
class Rotation {
  readonly fixture = createFixture();
  /** The value of `--key-file` for a client from before the rotation. */
  readonly oldKey: string;

  constructor(isFirstKey: boolean) {
    this.oldKey = isFirstKey ? "off" : this.pathOf("old.key");
  }

  pathOf(name: string): string {
    return join(this.fixture.directory, name);
  }

  /** Runs a command with the key file that node 1 follows. */
  run(...args: string[]): Promise<string> {
    return this.fixture.mustRun([...args, "--key-file", this.pathOf("current.key")]);
  }

  async startVoter(): Promise<void> {
    await this.fixture.up(1, "--size", "1", "--key-file", this.pathOf("current.key")).ready();
  }

  async begin(): Promise<void> {
    if (this.oldKey !== "off") {
      await this.run("key", "new");
      copyFileSync(this.pathOf("current.key"), this.oldKey);
    }
    const firstKeyFile = this.oldKey === "off" ? [] : ["--key-file", this.oldKey];
    await this.fixture.up(1, "--size", "1", ...firstKeyFile).ready();
    await this.fixture.mustRun(["send", "secret", "--key-file", this.oldKey]);
    await this.run("key", "rotate");
    copyFileSync(this.pathOf("current.key"), this.pathOf("unfinished.key"));
    await this.fixture.node(1).stop();
    await this.startVoter();
  }

  /** Finishes the rotation of "current.key", once the command can confirm that for all members. */
  async finish(): Promise<void> {
    await this.fixture.runUntil(["status", "--key-file", this.pathOf("current.key")], /--finish/);
    const args = ["key", "rotate", "--finish", "--key-file", this.pathOf("current.key")];
    expect((await this.fixture.run(args)).stderr).toMatch(/No member of cluster "\S+" accepts/);
  }

  /** Runs `task` while node 1 is stopped, so that no member can tell a process the stage. */
  async withoutVoter(task: () => Promise<Outcome>): Promise<Outcome> {
    await this.fixture.node(1).stop();
    const outcome = await task();
    await this.startVoter();
    return outcome;
  }

  /** Starts a node with the unfinished file, returns what it accepts, and stops it. */
  async tryNode(id: number, ...flags: string[]): Promise<Outcome> {
    const node = this.fixture.up(id, "--key-file", this.pathOf("unfinished.key"), ...flags);
    const refusal = /its cluster key is from another, unfinished rotation/;
    await node.waitForLine(new RegExp(`ready|${refusal.source}`));
    if (node.stderrLines.some((line) => refusal.test(line))) {
      expect((await node.exited).code).toBe(8);
      return "no start";
    }
    const outcome = await this.observe(id);
    await node.stop();
    return outcome;
  }

  /** Returns the keys that a node reports, after checking that the old key fares accordingly. */
  async observe(id: number): Promise<Outcome> {
    const previous = await this.reportedPreviousKey(id);
    const read = ["log", "--stale", "--key-file", this.oldKey, "--timeout", "2s"];
    if (previous !== null) await this.fixture.runUntil(read, /secret/);
    else expect(await this.fixture.run(read)).toMatchObject({ code: 3, stdout: "" });
    return previous === null ? "the new key" : "both keys";
  }

  async reportedPreviousKey(id: number): Promise<string | null> {
    const client = await this.fixture.client({ key: this.unfinishedKey });
    const keys = await until(`node ${id} reports its keys`, async () => {
      const status = await client.status().catch(() => null);
      return status?.reports.find((report) => report.id === id)?.keys;
    });
    await client.close();
    return keys.previous;
  }

  get unfinishedKey() {
    const parsed = parseKeyFile(readFileSync(this.pathOf("unfinished.key"), "utf8"));
    if (!parsed.ok) throw new Error(parsed.reason);
    return parsed.key;
  }
}

interface Kind {
  readonly name: string;
  /**
   * The outcomes during the rotation, after it, and after the next rotation, as far as they apply.
   */
  readonly expected: readonly Outcome[];
  /** Runs once, after the rotation has begun. Returns the function that examines each stage. */
  readonly prepare: (rotation: Rotation) => Promise<(isFinished: boolean) => Promise<Outcome>>;
}

const NODES: readonly Kind[] = [
  {
    name: "a member that keeps running",
    expected: ["both keys", "the new key"],
    async prepare(rotation) {
      rotation.fixture.up(2, "--join-only", "--key-file", rotation.pathOf("unfinished.key"));
      await rotation.run("members", "add", "2", "--learner");
      return () => rotation.observe(2);
    },
  },
  {
    name: "a member that restarts alone",
    expected: ["both keys", "the new key", "no start"],
    prepare: async (rotation) => () => rotation.withoutVoter(() => rotation.tryNode(1)),
  },
  {
    name: "a node of startNode",
    expected: ["both keys", "the new key", "no start"],
    prepare: async (rotation) => () =>
      rotation.withoutVoter(async () => {
        const { fixture, unfinishedKey: key } = rotation;
        const settings = {
          ...{ id: 1, cluster: key.cluster, keyText: formatKeyFile(key), initialVoters: [1] },
          ...{ dataDir: fixture.dataDirOf(1), multicastPort: fixture.multicastPort },
          ...{ peers: [], listen: null, port: null, loopbackOnly: true, isInsecure: false },
          ...{ mtuBytes: null, timings: DEFAULT_TIMINGS },
        };
        // `startNode` itself would look for the executable in an npm package.
        const node = await NodeProcess.start(fixture.executable, settings, {}).catch(
          (error: unknown) => {
            if (error instanceof StartError && error.code === "DATA_DIR_MISMATCH") return null;
            throw error;
          },
        );
        return node === null ? "no start" : rotation.observe(1).finally(() => node.stop());
      }),
  },
  {
    name: "a recovered node",
    expected: ["both keys", "the new key", "no start"],
    prepare: async (rotation) => () =>
      rotation.withoutVoter(async () => {
        await rotation.run("recover", "--yes");
        return rotation.tryNode(1);
      }),
  },
  {
    name: "a restored node",
    // After the next rotation, the file acts like a finished file of the key that it has retired.
    expected: ["the new key", "the new key", "the new key"],
    async prepare(rotation) {
      await rotation.run("backup", rotation.pathOf("backup"));
      const dataDir = rotation.pathOf("restored");
      const flags = ["--data-dir", dataDir, "--key-file", rotation.pathOf("unfinished.key")];
      return () =>
        rotation.withoutVoter(async () => {
          const restore = ["restore", rotation.pathOf("backup"), "--id", "5", ...flags];
          const output = await rotation.fixture.mustRun(restore);
          expect(output).toMatch(
            /accepts only the new cluster key[^]*key rotate --finish[^]*To go on/,
          );
          const outcome = await rotation.tryNode(5, "--data-dir", dataDir);
          rmSync(dataDir, { recursive: true });
          return outcome;
        });
    },
  },
  {
    name: "a new node that has not joined",
    expected: ["both keys", "the new key"],
    prepare: async (rotation) => async (isFinished) => {
      const { fixture } = rotation;
      const node = fixture.up(2, "--join-only", "--key-file", rotation.pathOf("unfinished.key"));
      if (isFinished) await node.waitForLine(/accepts only the cluster key/);
      const outcome = await rotation.observe(2);
      await node.stop();
      rmSync(fixture.dataDirOf(2), { recursive: true });
      return outcome;
    },
  },
];

const GATEWAY: Kind = {
  name: "a separate HTTP gateway",
  expected: ["both keys", "the new key"],
  async prepare(rotation) {
    const issue = async (keyFile: string): Promise<CredentialPaths> => {
      const args = ["key", "cert", "app", "--all-keys", "--json", "--out", `${keyFile}.files`];
      return JSON.parse(await rotation.fixture.mustRun([...args, "--key-file", keyFile]));
    };
    const keyFile = rotation.pathOf("unfinished.key");
    const [oldFiles, newFiles] = [await issue(rotation.oldKey), await issue(keyFile)];
    return async () => {
      const [port] = await freePorts(1);
      const gateway = rotation.fixture.start([
        "http",
        `${port}`,
        "--http-tls",
        "--key-file",
        keyFile,
      ]);
      const reads = async (files: CredentialPaths): Promise<boolean> => {
        // The client trusts the new CA, so that only the gateway can refuse the connection.
        const [ca, cert, key] = [newFiles.ca, files.cert, files.key].map((path) =>
          readFileSync(path),
        );
        const url = `https://127.0.0.1:${port}/log`;
        return (await fetch(url, { tls: { ca, cert, key } }).catch(() => null))?.ok === true;
      };
      await until("the new certificate works", () => reads(newFiles));
      const isRotating = (await rotation.reportedPreviousKey(1)) !== null;
      if (isRotating) await until("the old certificate works", () => reads(oldFiles));
      const outcome = (await reads(oldFiles)) ? "both keys" : "the new key";
      await gateway.stop();
      return outcome;
    };
  },
};

async function runStages({ prepare, expected }: Kind, isFirstKey: boolean): Promise<Outcome[]> {
  const rotation = new Rotation(isFirstKey);
  await rotation.begin();
  const examine = await prepare(rotation);
  const outcomes = [await examine(false)];
  await rotation.finish();
  outcomes.push(await examine(true));
  if (expected.length === outcomes.length) return outcomes;
  await rotation.run("key", "rotate");
  await rotation.finish();
  return [...outcomes, await examine(true)];
}

describe("the unfinished key file of a rotation", () => {
  it.each([...NODES, GATEWAY])("revives no retired key on $name", async (kind) => {
    expect(await runStages(kind, false)).toEqual(kind.expected);
  });

  it.each(NODES)("does not reopen a cluster with a first key on $name", async (kind) => {
    expect(await runStages(kind, true)).toEqual(kind.expected);
  });
});
