/** Tests that the files of a future release are refused by name, and are left untouched. */
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { describe, expect, it } from "vitest";
import { textChecksum } from "../../src/formats/bytes.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, startCluster } from "../support/e2e/cluster-fixture.ts";

const FUTURE_FORMAT = 999_000_000;
const REFUSAL =
  /requires raft 999\.0\.0 or later.* \(UNSUPPORTED_FORMAT\)\.?\n[^]*help troubleshooting/;
const BAD_ADVICE = /corrupt|wipe|delete|\brm\b/i;

/** Returns a segment whose header has only the fields that keep their positions in every format. */
function futureSegment(): Uint8Array {
  const header = Buffer.alloc(256);
  header.write("RAFTSEG1");
  header.writeUInt32BE(FUTURE_FORMAT, 8);
  header.writeUInt32BE(header.length, 12);
  header.writeUInt32BE(crc32(header.subarray(0, -4)), header.length - 4);
  return header;
}

const IDENTITY = JSON.stringify({ format: FUTURE_FORMAT, file: "1:1", identity: {} });
const BACKUP = { "0000000001.log": futureSegment(), "0000000002.preparing.ab": "" };
/** A node that has crashed. A start would delete most of these files. */
const NODE = {
  identity: `${IDENTITY}\n${textChecksum(IDENTITY)}\n`,
  "identity.new": "",
  hardstate: "",
  "lock.holder": "{}",
  "0000000001.log": futureSegment(),
  "0000000002.preparing": "",
};

function create(directory: string, files: Record<string, string | Uint8Array>): string {
  mkdirSync(directory, { recursive: true });
  for (const [name, content] of Object.entries(files))
    writeFileSync(join(directory, name), content, { mode: 0o600 });
  return directory;
}

/** Returns the name, modification time and content of a directory and of everything below it. */
function stateOf(directory: string): unknown {
  return [".", ...readdirSync(directory, { recursive: true, encoding: "utf8" })].map((name) => {
    const path = join(directory, name);
    const stats = statSync(path, { bigint: true });
    return [name, stats.mtimeNs, stats.isFile() ? readFileSync(path, "hex") : null];
  });
}

describe("the data of a future release", () => {
  it.each([
    ["up --id 1", NODE],
    ["up --id 1 -d", NODE],
    ["up --id 1 --data-dir DIR", { ...NODE, wiping: "" }],
    ["up --id 1 --data-dir DIR", { ...NODE, identity: "unreadable" }],
    ["up --id 1 --data-dir DIR", BACKUP],
    ["up --id 1 --print-systemd-unit", NODE],
    ["up --local 3 --data-dir DIR/..", NODE],
    ["log --offline DIR", NODE],
    ["log --offline DIR", BACKUP],
    ["verify", NODE],
    ["verify DIR", BACKUP],
    ["backup DIR", BACKUP],
    ["restore DIR --id 2", NODE],
    ["restore DIR --id 2", BACKUP],
    ["recover --yes --timeout 1s", NODE],
    ["status --timeout 1s", NODE],
  ])("is refused by `raft %s` and left untouched (%#)", async (command, files) => {
    const fixture = createFixture();
    const directory = create(fixture.dataDirOf(1), files);
    const before = stateOf(join(directory, ".."));
    const args = command.split(" ").map((word) => word.replace("DIR", directory));
    const stderr = await expectFailure(fixture, args, args[0] === "status" ? 3 : 8, REFUSAL);
    expect(stderr).not.toMatch(BAD_ADVICE);
    expect(stateOf(join(directory, ".."))).toEqual(before);
  });

  it("is not overwritten by a restore, even if its wipe was interrupted", async () => {
    const fixture = await startCluster(1);
    const backup = join(fixture.directory, "backup");
    await fixture.mustRun(["backup", backup]);
    await fixture.node(1).stop();
    const directory = create(fixture.dataDirOf(2), { ...NODE, wiping: "" });
    const before = stateOf(directory);
    await expectFailure(fixture, ["restore", backup, "--id", "2"], 8, REFUSAL);
    expect(stateOf(directory)).toEqual(before);
  });

  it("is deleted by a wipe only after confirmation, and then completely", async () => {
    const fixture = createFixture();
    const directory = create(fixture.dataDirOf(1), NODE);
    const before = stateOf(directory);
    const unconfirmed = await fixture.run(["wipe", "1"]);
    expect(unconfirmed.stderr).toMatch(/Log: +unknown, because .*requires raft 999\.0\.0 or later/);
    expect(stateOf(directory)).toEqual(before);
    await fixture.mustRun(["wipe", "1", "--yes"]);
    expect(readdirSync(directory)).toEqual([]);
  });
});
