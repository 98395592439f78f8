/** Tests the search for `raft.env`, its syntax, and who may own it. */

import { chmodSync, chownSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { withEnvFile } from "../../../../src/client/lookup/env-file.ts";
import { fakeHost } from "../../../support/cli/fake-command-context.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

/** Creates a machine that has `text` in a raft.env next to its executable. */
function createMachine(text: string, environment: Record<string, string> = {}) {
  const directory = temporaryDirectory("env-file");
  const path = join(directory, "raft.env");
  writeFileSync(path, text, { mode: 0o644 });
  const host = fakeHost({ executableDirectory: directory, environment });
  return { directory, path, read: () => withEnvFile(host).environment };
}

describe("withEnvFile", () => {
  it.each([
    "RAFT_DATA_DIR=/a b#c",
    "\ufeff# comment\r\n\r\n ; comment\r\n  RAFT_DATA_DIR = /a b#c \r\n",
    'RAFT_DATA_DIR="/a b#c"\nRAFT_PEERS=\nRAFT_KEY_FILE=""',
    "RAFT_DATA_DIR=/a b#c\nRAFT_DATA_DIR='/a b#c'\n",
    " export\tRAFT_DATA_DIR='/a b#c'",
  ])("reads %j", (text) => {
    expect(createMachine(text).read()).toEqual({ RAFT_DATA_DIR: "/a b#c" });
  });

  it.each([
    ["'/srv/$HOSTNAME `id` # a'", "/srv/$HOSTNAME `id` # a"],
    [' "/srv/data # a ; b"', "/srv/data # a ; b"],
  ])("takes the quoted value %s literally", (text, value) => {
    expect(createMachine(`RAFT_DATA_DIR=${text}`).read()).toEqual({ RAFT_DATA_DIR: value });
  });

  it.each([
    ["RAFT_CLUSTER", "expected RAFT_NAME=value"],
    ["export RAFT_CLUSTER=g4 # ours", "a comment needs a line of its own"],
    ['RAFT_CLUSTER="g4', "expected RAFT_NAME=value"],
    ["RAFT_CLUSTER='g4' # ours", "a comment needs a line of its own"],
    ['RAFT_CLUSTER="g4" # "ours"', "a comment needs a line of its own"],
    ["RAFT_DATA_DIR=/srv/data # big disk", "a comment needs a line of its own"],
    ["RAFT_DATA_DIR=/srv/data\t;big disk", "a comment needs a line of its own"],
    ["RAFT_PEERS= # none", "a comment needs a line of its own"],
    [
      "RAFT_DATA_DIR=/srv/$HOSTNAME",
      "the value of RAFT_DATA_DIR contains $, but nothing is expanded",
    ],
    ['RAFT_DATA_DIR="/srv/${USER}"', "the value of RAFT_DATA_DIR contains $"],
    ["RAFT_DATA_DIR=/srv/`hostname`", "the value of RAFT_DATA_DIR contains `"],
    [
      "RAFT_KEY_FILE='/\x1b[2J'",
      'the value of RAFT_KEY_FILE contains a control character: "/\\x1b[2J"',
    ],
    ["RAFT_PEER=lab1", "unknown variable RAFT_PEER"],
    ["RAFT_CHILD_OF=1", "unknown variable RAFT_CHILD_OF"],
    ["LD_PRELOAD=/x.so", "unknown variable LD_PRELOAD"],
    ["RAFT_KEY_FILE=raft.key", "RAFT_KEY_FILE needs an absolute path"],
    ["RAFT_DATA_DIR=~/data", "RAFT_DATA_DIR needs an absolute path"],
    ["RAFT_TLS_CA=ca.pem", "RAFT_TLS_CA needs an absolute path"],
  ])("rejects the line %j", (line, reason) => {
    const { path, read } = createMachine(`# first\n${line}\n`);
    expect(read).toThrow(`invalid line 2 in ${path}: ${reason}`);
  });

  it.each(["g5", ""])("rejects a variable that a later line sets to %j", (value) => {
    const { read } = createMachine(`RAFT_CLUSTER=g4\nRAFT_CLUSTER=${value}`);
    expect(read).toThrow(/line 2 .*but an earlier line sets it to "g4"/);
  });

  it("lets a later line fill in an empty variable", () => {
    const { read } = createMachine("RAFT_CLUSTER=\nRAFT_CLUSTER=g5");
    expect(read()["RAFT_CLUSTER"]).toBe("g5");
  });

  it.each(["HOME", "XDG_STATE_HOME"])("rejects a carriage return at the end of %s", (name) => {
    const { read } = createMachine("", { [name]: "/srv\r", RAFT_ENV_FILE: "off" });
    expect(read).toThrow(`"/srv\\r" in ${name}, because a name in it ends with a carriage return`);
  });

  it("prefers the environment, unless its variable is empty or a service link", () => {
    const environment = { RAFT_CLUSTER: "g5", RAFT_PEERS: "", RAFT_PORT: "udp://10.0.0.1:7401" };
    const { read } = createMachine("RAFT_CLUSTER=g4\nRAFT_PEERS=lab1\nRAFT_PORT=7000", environment);
    expect(read()).toEqual({ RAFT_CLUSTER: "g5", RAFT_PEERS: "lab1", RAFT_PORT: "7000" });
  });

  it("reads the configuration directory only if the executable has no file", () => {
    const environment = { XDG_CONFIG_HOME: temporaryDirectory("config") };
    mkdirSync(join(environment.XDG_CONFIG_HOME, "raft"));
    writeFileSync(join(environment.XDG_CONFIG_HOME, "raft", "raft.env"), "RAFT_PEERS=lab1");
    expect(withEnvFile(fakeHost({ environment })).environment["RAFT_PEERS"]).toBe("lab1");
    expect(createMachine("", environment).read()).toEqual(environment);
  });

  it("reads nothing with RAFT_ENV_FILE=off, and rejects any other value", () => {
    expect(createMachine("?", { RAFT_ENV_FILE: "off" }).read).not.toThrow();
    expect(createMachine("?", { RAFT_ENV_FILE: "OFF" }).read).not.toThrow();
    expect(createMachine("", { RAFT_ENV_FILE: "/a.env" }).read).toThrow("only valid value is off");
  });

  it("reports a file that it cannot read", () => {
    const executableDirectory = temporaryDirectory("env-file");
    mkdirSync(join(executableDirectory, "raft.env"));
    expect(() => withEnvFile(fakeHost({ executableDirectory }))).toThrow(/cannot read.*raft\.env/);
  });

  it("refuses a file that every user can change", () => {
    const { path, read } = createMachine("");
    chmodSync(path, 0o666);
    expect(read).toThrow("every user of this machine can change it");
  });

  it.skipIf(process.getuid?.() !== 0)("refuses another user's file in a shared directory", () => {
    const { directory, path, read } = createMachine("");
    chownSync(path, 65_534, 65_534);
    expect(read).not.toThrow();
    chmodSync(directory, 0o1777);
    expect(read).toThrow("in a directory that other users can write to");
  });
});
