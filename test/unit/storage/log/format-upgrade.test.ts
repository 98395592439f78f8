/** Tests upgrades and downgrades between releases that support different data formats. */

import { describe, expect, it, vi } from "vitest";
import type * as Format from "../../../../src/formats/format.ts";
import { encodeFormat } from "../../../../src/formats/control-command.ts";
import {
  CURRENT_FORMAT,
  FIRST_FORMAT,
  unsupportedFormatReason,
} from "../../../../src/formats/format.ts";
import { RECORD_KIND } from "../../../../src/formats/record.ts";
import { segmentHeaderBytes } from "../../../../src/storage/log/segment-header.ts";
import type { DiskLog } from "../../../../src/storage/log/disk-log.ts";
import type { FakeDisk } from "../../../support/storage/fake-disk.ts";
import {
  appendText,
  createLogFixture,
  contentsOf,
  flushAll,
  nextRecord,
  openTestStorage,
  readTexts,
  tryOpenTestStorage,
  appendAndFlush,
} from "../../../support/storage/log-fixture.ts";

const NEWER_FORMAT = CURRENT_FORMAT + 1_000;
const LARGE_ENTRY = "x".repeat(6_000);

/** The newest format that the simulated release supports. Tests change it to switch releases. */
const release = vi.hoisted(() => ({ maxFormat: 0 }));

vi.mock("../../../../src/formats/format.ts", async (load) => ({
  ...(await load<typeof Format>()),
  isSupportedFormat: (format: number) => format <= release.maxFormat,
}));

function createLogInNewerRelease(): { disk: FakeDisk; log: DiskLog } {
  release.maxFormat = NEWER_FORMAT;
  return createLogFixture();
}

/** Appends the `format` entry that a leader writes once all members support the newer format. */
async function raiseFormat(log: DiskLog): Promise<void> {
  log.append(nextRecord(log, 1, [encodeFormat(NEWER_FORMAT)], { kind: RECORD_KIND.format }));
  await flushAll(log);
}

async function append(log: DiskLog, count: number): Promise<void> {
  for (let i = 0; i < count; i++) await appendAndFlush(log, 1, [LARGE_ENTRY]);
}

function contents(disk: FakeDisk): readonly string[] {
  return disk.list().map((path) => `${path} ${contentsOf(disk, path).toString("base64")}`);
}

/**
 * Checks that the older release refuses to open the log, names the required release, and changes no
 * file.
 */
function expectRejectedByOlderRelease(disk: FakeDisk): void {
  release.maxFormat = CURRENT_FORMAT;
  const before = contents(disk);
  expect(tryOpenTestStorage(disk)).toMatchObject({
    problem: "refused",
    reason: unsupportedFormatReason(NEWER_FORMAT),
  });
  expect(contents(disk)).toEqual(before);
  release.maxFormat = NEWER_FORMAT;
}

describe("a log in a newer format", () => {
  it("is rejected by an older release with an error that names the required release", async () => {
    const { disk, log } = createLogInNewerRelease();
    appendText(log, 1, ["one"]);
    await raiseFormat(log);
    await appendAndFlush(log, 1, ["two"]);
    log.close();
    expectRejectedByOlderRelease(disk);
    expect(readTexts(openTestStorage(disk).log)).toHaveLength(3);
  });

  it("is still rejected by an older release after several more segments were written", async () => {
    const { disk, log } = createLogInNewerRelease();
    await append(log, 1);
    await raiseFormat(log);
    await append(log, 9);
    log.close();
    for (let start = 0; start < 3; start++) {
      const reopened = openTestStorage(disk).log;
      expect(reopened.state.summary.format).toBe(NEWER_FORMAT);
      await appendAndFlush(reopened, 1, ["more"]);
      disk.crash();
      expectRejectedByOlderRelease(disk);
    }
  });

  it("is reported as too new by an older release even if the preallocated segment is missing", async () => {
    const { disk, log } = createLogInNewerRelease();
    await raiseFormat(log);
    await append(log, 10);
    disk.crash();
    for (const name of disk.list().filter((path) => /\.(log|preparing)$/.test(path))) {
      if (segmentHeaderBytes(contentsOf(disk, name)) === 0) disk.remove(name);
    }
    expectRejectedByOlderRelease(disk);
    expect(readTexts(openTestStorage(disk).log)).toHaveLength(11);
  });

  it("becomes readable by an older release again if the format upgrade entry is truncated", async () => {
    const { disk, log } = createLogInNewerRelease();
    await append(log, 2);
    appendText(log, 1, [LARGE_ENTRY]);
    await raiseFormat(log);
    await append(log, 5);
    log.truncate(4);
    expect(log.state.summary.format).toBe(FIRST_FORMAT);
    await append(log, 1);
    log.close();
    release.maxFormat = CURRENT_FORMAT;
    expect(readTexts(openTestStorage(disk).log)).toHaveLength(4);
  });
});
