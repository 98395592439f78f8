/**
 * Runs the commands and programs of `raft help kv` and `raft help etcd` as the guides print them.
 */

import { spawnSync } from "node:child_process";
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { createFixture, startCluster } from "../support/e2e/cluster-fixture.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";
import { SecureCluster } from "../support/etcd/secure-cluster.ts";
import { commandsOf, partsOf, readDocument, root, sectionOf } from "../support/guides.ts";

const guide = readDocument("src/docs/etcd.md");

/** Debian's interpreter, because another one in the PATH does not find Debian's packages. */
const PYTHON = "/usr/bin/python3";
const hasPythonClient = spawnSync(PYTHON, ["-c", "import etcd3gw"]).status === 0;
if (!hasPythonClient) console.warn("skipped: the guide's Python program (needs python3-etcd3gw)");

describe("the guide to the store", () => {
  it("has a working example of each kind of write from the shell", async () => {
    const fixture = await startCluster(1);
    fixture.env["RAFT_TIMEOUT"] = "20s";
    const commandsIn = (title: string) =>
      commandsOf(sectionOf(readDocument("src/docs/kv.md"), title));
    const commands = commandsIn("Use it from the shell");
    let output = "";
    for (const args of commands.filter(([, action]) => action !== "watch"))
      output += await fixture.mustRun(args);
    expect(output).toContain("app/color\tred\napp/owner\tana\n");
    expect(await fixture.mustRun(["kv", "list"])).toBe("");
    const [undo = []] = commandsIn("Get back deleted keys");
    expect(await fixture.mustRun(undo)).toBe("app/color\tred\napp/owner\tana\n");
  });
});

describe("the etcd guide", () => {
  it.for([
    { language: "Python", program: PYTHON, flags: ["-c"] },
    { language: "Node.js", program: "node", flags: ["--input-type=module", "-e"] },
  ])("has a working program for $language", async ({ language, program, flags }, context) => {
    if (program === PYTHON && !hasPythonClient) context.skip();
    const { fixture, server } = await startEtcdCluster(createFixture(), 1);
    const [listing] = partsOf(sectionOf(guide, language)).codeBlocks;
    const source = listing!.lines.join("\n").replace("2379", String(server(1).port));
    // Node.js finds the client in the node_modules of its working directory.
    expect(await fixture.mustRun([...flags, source], { program, cwd: root })).toBe("red\n");
    expect(JSON.parse(await fixture.mustRun(["kv", "get", "workers/ana", "--json"]))).toMatchObject(
      {
        value: "ready",
        lease: expect.any(String),
      },
    );
  });

  it("has a Node.js program that works over TLS with IP addresses", async () => {
    const { fixture, directory, port } = await SecureCluster.startOneNode();
    const [issue = []] = commandsOf(sectionOf(guide, "On three machines")).filter(
      ([, action]) => action === "cert",
    );
    await fixture.mustRun(issue, { cwd: directory });
    symlinkSync(join(root, "node_modules"), join(directory, "node_modules"));
    const [program, client] = partsOf(sectionOf(guide, "Node.js")).codeBlocks;
    const source = program!.lines
      .join("\n")
      .replace(/^const etcd = .*$/m, client!.lines.join("\n"))
      .replaceAll(/192\.168\.1\.\d+:2379/g, `127.0.0.1:${port}`);
    const options = { program: "node", cwd: directory };
    expect(await fixture.mustRun(["--input-type=module", "-e", source], options)).toBe("red\n");
  });
});
