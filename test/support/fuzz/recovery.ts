/** Damaged data directories given to recovery. It opens or refuses them and never fails otherwise;
 *  what was acknowledged is there, or is named as damage, or a note says what was cut off. */

import * as fc from "fast-check";
import { expect } from "vitest";
import { endOfNonZeroBytes } from "../../../src/protocol/bytes.ts";
import { encodeMembers } from "../../../src/protocol/control-command.ts";
import { RECORD_KIND } from "../../../src/protocol/record.ts";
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
  tryOpenTestStore,
  appendAndFlush,
} from "../storage/log-fixture.ts";
import { CONFIGURATION } from "./sample-frames.ts";

/** Of the vote, above all in the log. */
const TERM = 90;

/** A directory at rest with several segments, terms and configurations, and the chain behind each
 *  acknowledged entry. */
async function createDataDirectory() {
  const { disk, log, hardStateStore: hardStates } = createMemberLogFixture();
  hardStates.write({ term: TERM, votedFor: null }, () => {});
  const checksums = new Map<number, number>();
  const change = { kind: RECORD_KIND.configuration };
  for (let term = 1; term < TERM; term++) {
    if (term % 9 === 0)
      log.append(nextRecord(log, term, [encodeMembers(CONFIGURATION.members)], change));
    await appendAndFlush(log, term, ["x".repeat((term * 97) % 900)]);
    checksums.set(log.lastIndex, log.lastChecksum);
  }
  log.close();
  hardStates.close();
  const activeSegment = disk
    .list()
    .findLast((name) => name.endsWith("log") && usedBytesOf(disk, name).length > 0)!;
  return {
    disk,
    chains: checksums,
    inUse: activeSegment,
    seal: usedBytesOf(disk, activeSegment).subarray(-BATCH_HEADER_BYTES),
  };
}

/** What there is in front of prepared zeros. */
function usedBytesOf(disk: FakeDisk, name: string): Uint8Array {
  const bytes = contentsOf(disk, name);
  return bytes.subarray(0, endOfNonZeroBytes(bytes, 0));
}

const original = await createDataDirectory();

const corruption = fc.record({
  file: fc.constantFrom(...original.disk.list()),
  /** An offset, wrapped to the used length of the file; negative ones count from its end. */
  at: fc.oneof(fc.nat(), fc.integer({ min: -9, max: 9 }), fc.constantFrom(511, 512, 4_095, 4_096)),
  /** Null: the file ends there. */
  bytes: fc.option(fc.uint8Array({ minLength: 1, maxLength: 600 })),
});

/** Of so many damaged directories. */
export async function fuzzRecovery(directories: number, seed?: number): Promise<void> {
  const property = fc.asyncProperty(
    fc.array(corruption, { minLength: 1, maxLength: 3 }),
    async (corruptions) => {
      const disk = original.disk.copy();
      for (const { file, at, bytes } of corruptions) {
        const length = Math.max(1, usedBytesOf(disk, file).length);
        const offset = ((at % length) + length) % length;
        if (bytes === null) disk.truncateFile(file, offset);
        else disk.overwrite(file, offset, bytes);
      }
      readIdentity(disk);
      inspectDisk(disk);
      verifyDisk(disk);
      const store = tryOpenTestStore(disk);
      if (!store.ok) return;
      const { log, hardStateStore: hardStates, hardState, notes } = store;
      expect(hardState.term).toBe(TERM);
      const isLost = ([index, checksum]: readonly [number, number]): boolean =>
        log.checksumAt(index)?.checksum !== checksum &&
        !log.repair.corruptRanges.some(({ from, to }) => from <= index && index <= to);
      // Without the last seal the end looks torn: then it is cut, and that is said.
      const hasSyncMarker = contentsOf(disk, original.inUse).includes(original.seal);
      if (hasSyncMarker || notes.length === 0)
        expect([...original.chains].filter(isLost)).toEqual([]);
      readTexts(log);
      await appendAndFlush(log, 2 ** 40, ["more"]);
      log.close();
      hardStates.close();
      const reopened = tryOpenTestStore(disk);
      if (reopened.ok) expect(reopened.log.lastIndex).toBe(log.lastIndex);
      else expect(log.repair.corruptRanges).not.toEqual([]);
    },
  );
  await fc.assert(property, { numRuns: directories, ...(seed === undefined ? {} : { seed }) });
}
