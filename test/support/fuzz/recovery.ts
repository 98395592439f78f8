/**
 * Fuzzes crash recovery with corrupt data directories. Recovery must either open or reject each
 * directory, and must never throw. Every acknowledged entry must be intact, lie in a reported
 * corrupt range, or be covered by a note that the log was truncated.
 */

import * as fc from "fast-check";
import { expect } from "vitest";
import { endOfNonZeroBytes } from "../../../src/formats/bytes.ts";
import { encodeMembers } from "../../../src/formats/control-command.ts";
import { RECORD_KIND } from "../../../src/formats/record.ts";
import { readIdentity } from "../../../src/storage/directory/identity.ts";
import { BATCH_HEADER_BYTES } from "../../../src/storage/log/batch-header.ts";
import { inspectDisk } from "../../../src/storage/offline/inspect.ts";
import { verifyDisk } from "../../../src/storage/offline/verify.ts";
import type { FakeDisk } from "../storage/fake-disk.ts";
import {
  createMemberLogFixture,
  contentsOf,
  nextRecord,
  readTexts,
  tryOpenTestStorage,
  appendAndFlush,
} from "../storage/log-fixture.ts";
import { CONFIGURATION } from "./sample-frames.ts";

/** The current term in the hard state. It is higher than the term of every entry in the log. */
const TERM = 90;

/**
 * Creates a cleanly closed data directory with several segments, terms and configurations. Also
 * returns the checksum of each acknowledged entry, by index.
 */
async function createDataDirectory() {
  const { disk, log, hardStateFile } = createMemberLogFixture();
  hardStateFile.write({ term: TERM, votedFor: null }, () => {});
  const checksums = new Map<number, number>();
  const change = { kind: RECORD_KIND.configuration };
  for (let term = 1; term < TERM; term++) {
    if (term % 9 === 0)
      log.append(nextRecord(log, term, [encodeMembers(CONFIGURATION.members)], change));
    await appendAndFlush(log, term, ["x".repeat((term * 97) % 900)]);
    checksums.set(log.lastIndex, log.lastChecksum);
  }
  log.close();
  hardStateFile.close();
  const activeSegment = disk
    .list()
    .findLast((name) => name.endsWith("log") && usedBytesOf(disk, name).length > 0)!;
  return {
    disk,
    checksums,
    activeSegment,
    syncMarker: usedBytesOf(disk, activeSegment).subarray(-BATCH_HEADER_BYTES),
  };
}

/** Returns the contents of a file without the preallocated zeros at its end. */
function usedBytesOf(disk: FakeDisk, name: string): Uint8Array {
  const bytes = contentsOf(disk, name);
  return bytes.subarray(0, endOfNonZeroBytes(bytes, 0));
}

const original = await createDataDirectory();

const corruption = fc.record({
  file: fc.constantFrom(...original.disk.list()),
  /**
   * The offset of the corruption, modulo the used length of the file. A negative offset counts from
   * the end.
   */
  position: fc.oneof(
    fc.nat(),
    fc.integer({ min: -9, max: 9 }),
    fc.constantFrom(511, 512, 4_095, 4_096),
  ),
  /** The bytes to write at the offset, or null to truncate the file there. */
  bytes: fc.option(fc.uint8Array({ minLength: 1, maxLength: 600 })),
});

/**
 * Corrupts copies of a data directory at random, and checks the recovery of each copy.
 *
 * @param directories - The number of corrupt copies to test.
 * @throws If recovery throws or silently loses an acknowledged entry.
 */
export async function fuzzRecovery(directories: number, seed?: number): Promise<void> {
  const property = fc.property(
    fc.array(corruption, { minLength: 1, maxLength: 3 }),
    async (corruptions) => {
      const disk = original.disk.copy();
      for (const { file, position, bytes } of corruptions) {
        const length = Math.max(1, usedBytesOf(disk, file).length);
        const offset = ((position % length) + length) % length;
        if (bytes === null) disk.truncateFile(file, offset);
        else disk.overwrite(file, offset, bytes);
      }
      readIdentity(disk);
      inspectDisk(disk);
      verifyDisk(disk);
      const storage = tryOpenTestStorage(disk);
      if (!storage.ok) return;
      const { log, hardStateFile, hardState, notes } = storage;
      expect(hardState.term).toBe(TERM);
      const isLost = ([index, checksum]: readonly [number, number]): boolean =>
        log.checksumAt(index)?.checksum !== checksum &&
        !log.repair.corruptRanges.some(({ from, to }) => from <= index && index <= to);
      // If the last sync marker is destroyed, the end of the log looks like a torn write. Recovery
      // may then truncate the log, provided that it reports this in a note.
      const hasSyncMarker = contentsOf(disk, original.activeSegment).includes(original.syncMarker);
      if (hasSyncMarker || notes.length === 0)
        expect([...original.checksums].filter(isLost)).toEqual([]);
      readTexts(log);
      await appendAndFlush(log, 2 ** 40, ["more"]);
      log.close();
      hardStateFile.close();
      const reopened = tryOpenTestStorage(disk);
      if (reopened.ok) expect(reopened.log.lastIndex).toBe(log.lastIndex);
      else expect(log.repair.corruptRanges).not.toEqual([]);
    },
  );
  await fc.assert(property, { numRuns: directories, ...(seed === undefined ? {} : { seed }) });
}
