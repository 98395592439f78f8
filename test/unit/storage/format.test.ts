/** Releases that know different formats, one after the other on one disk. */

import { describe, expect, it, vi } from "vitest";
import { version } from "../../../package.json";
import type * as Format from "../../../src/protocol/format.ts";
import {
  CURRENT_FORMAT,
  versionToFormat,
  unsupportedFormatReason,
} from "../../../src/protocol/format.ts";
import { encodeFormat } from "../../../src/protocol/control-command.ts";
import { segmentHeaderBytes } from "../../../src/storage/log/segment-header.ts";
import { type LogStore } from "../../../src/storage/log/store.ts";
import { RECORD_KIND } from "../../../src/protocol/record.ts";
import {
  appendText,
  createLogFixture,
  contentsOf,
  flushAll,
  nextRecord,
  openTestStore,
  readTexts,
  tryOpenTestStore,
  appendAndFlush,
} from "../../support/storage/log-fixture.ts";
import type { FakeDisk } from "../../support/storage/fake-disk.ts";

const LATER = CURRENT_FORMAT + 100;
const BIG = "x".repeat(6_000);

/** The newest format that the executable at work knows. */
const release = vi.hoisted(() => ({ knows: 0 }));

vi.mock("../../../src/protocol/format.ts", async (load) => ({
  ...(await load<typeof Format>()),
  isSupportedFormat: (format: number) => format <= release.knows,
}));

function newLog(): { disk: FakeDisk; log: LogStore } {
  release.knows = LATER;
  return createLogFixture();
}

/** What a leader writes once all members know it. */
async function raise(log: LogStore): Promise<void> {
  log.append(nextRecord(log, 1, [encodeFormat(LATER)], { kind: RECORD_KIND.format }));
  await flushAll(log);
}

async function append(log: LogStore, count: number): Promise<void> {
  for (let at = 0; at < count; at++) await appendAndFlush(log, 1, [BIG]);
}

function contents(disk: FakeDisk): readonly string[] {
  return disk.list().map((path) => `${path} ${contentsOf(disk, path).toString("base64")}`);
}

/** The release before finds what it does not know: it says which one is needed, and changes
 *  nothing. */
function expectRefused(disk: FakeDisk): void {
  release.knows = CURRENT_FORMAT;
  const before = contents(disk);
  expect(tryOpenTestStore(disk)).toMatchObject({
    problem: "refused",
    reason: unsupportedFormatReason(LATER),
  });
  expect(contents(disk)).toEqual(before);
  release.knows = LATER;
}

describe("a log that a later release has written to", () => {
  it("is refused by an earlier one, by its name, and untouched", async () => {
    const { disk, log } = newLog();
    appendText(log, 1, ["one"]);
    await raise(log);
    await appendAndFlush(log, 1, ["two"]);
    log.close();
    expectRefused(disk);
    expect(readTexts(openTestStore(disk).log)).toHaveLength(3);
  });

  it("says so in every head from there on, whatever a start knows to be committed", async () => {
    const { disk, log } = newLog();
    await append(log, 1);
    await raise(log);
    await append(log, 9);
    log.close();
    for (let start = 0; start < 3; start++) {
      const again = openTestStore(disk).log;
      expect(again.state.summary.format).toBe(LATER);
      await appendAndFlush(again, 1, ["more"]);
      disk.crash();
      expectRefused(disk);
    }
  });

  it("is not taken for one that was cut off, though no segment is prepared behind it", async () => {
    const { disk, log } = newLog();
    await raise(log);
    await append(log, 10);
    disk.crash();
    for (const name of disk.list().filter((path) => /\.(log|preparing)$/.test(path))) {
      if (segmentHeaderBytes(contentsOf(disk, name)) === 0) disk.remove(name);
    }
    expectRefused(disk);
    expect(readTexts(openTestStore(disk).log)).toHaveLength(11);
  });

  it("is the earlier one's again where the record was taken back", async () => {
    const { disk, log } = newLog();
    await append(log, 2);
    appendText(log, 1, [BIG]);
    await raise(log);
    await append(log, 5);
    log.truncate(4);
    expect(log.state.summary.format).toBe(CURRENT_FORMAT);
    await append(log, 1);
    log.close();
    release.knows = CURRENT_FORMAT;
    expect(readTexts(openTestStore(disk).log)).toHaveLength(4);
  });
});

it("a release is known by what nodes say of themselves, and knows its own format", () => {
  expect(["1.2.3", "0.9.12-beta", "1.2", "simulated"].map(versionToFormat)).toEqual([
    10_203, 912, 0, 0,
  ]);
  expect(unsupportedFormatReason(10_203)).toBe("the data requires raft 1.2.3 or later");
  expect(unsupportedFormatReason(1)).toBe("the data requires a pre-release version of raft");
  expect(versionToFormat(version)).toBeGreaterThanOrEqual(CURRENT_FORMAT);
});
