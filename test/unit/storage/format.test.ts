/** Tests upgrades and downgrades between releases that support different data formats. */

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

/** The newest format that the simulated release supports. Tests change it to switch releases. */
const release = vi.hoisted(() => ({ knows: 0 }));

vi.mock("../../../src/protocol/format.ts", async (load) => ({
  ...(await load<typeof Format>()),
  isSupportedFormat: (format: number) => format <= release.knows,
}));

function newLog(): { disk: FakeDisk; log: LogStore } {
  release.knows = LATER;
  return createLogFixture();
}

/** Appends the `format` entry that a leader writes once all members support the newer format. */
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

/**
 * Checks that the older release refuses to open the log, names the required release, and changes no
 * file.
 */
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

describe("a log in a newer format", () => {
  it("is rejected unchanged by an older release, which names the required release", async () => {
    const { disk, log } = newLog();
    appendText(log, 1, ["one"]);
    await raise(log);
    await appendAndFlush(log, 1, ["two"]);
    log.close();
    expectRefused(disk);
    expect(readTexts(openTestStore(disk).log)).toHaveLength(3);
  });

  it("is still rejected by an older release after new segments and restarts", async () => {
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

  it("is rejected as too new, not as corrupt, if the preallocated segment is missing", async () => {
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

  it("opens in an older release again after the format entry is truncated", async () => {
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

describe("format numbers", () => {
  it("convert to and from release versions, and do not exceed the package version", () => {
    expect(["1.2.3", "0.9.12-beta", "1.2", "simulated"].map(versionToFormat)).toEqual([
      10_203, 912, 0, 0,
    ]);
    expect(unsupportedFormatReason(10_203)).toBe("the data requires raft 1.2.3 or later");
    expect(unsupportedFormatReason(1)).toBe("the data requires a pre-release version of raft");
    expect(versionToFormat(version)).toBeGreaterThanOrEqual(CURRENT_FORMAT);
  });
});
