/** Computes the checksum of HashKV, with which an operator compares the stores of the servers. */

import { crc32 } from "node:zlib";
import type { Steps } from "../../../base/steps.ts";
import { BinaryWriter } from "../../../formats/kv/binary.ts";
import type { EtcdErrorName } from "../../../formats/kv/errors.ts";
import type { HashKvResponse, Revision } from "../../../formats/kv/messages.ts";
import type { Store } from "../../store/store.ts";

/** The number of bytes to hash before pausing, so that other requests can run. */
const STEP_BYTES = 64 << 10;

/**
 * Hashes all retained versions and tombstones up to a revision, as they are at the first step.
 * Their order is that of a snapshot, so it does not depend on how the server has loaded the store.
 *
 * @param lastRevision - The last revision to include, or 0 for the current one.
 */
export function* hashHistory(
  store: Pick<Store, "contents">,
  lastRevision: Revision,
): Steps<HashKvResponse | EtcdErrorName> {
  const { revision, compactRevision, versions } = store.contents();
  if (lastRevision > revision) return "futureRevision";
  if (lastRevision > 0 && lastRevision < compactRevision) return "compacted";
  const writer = new BinaryWriter();
  // Start above 0, because JSON would omit the hash of an empty store.
  let hash = 1;
  for (const kv of versions) {
    if (lastRevision > 0 && kv.modRevision > lastRevision) break;
    if (writer.length >= STEP_BYTES) {
      hash = crc32(writer.take(), hash);
      yield;
    }
    writer.keyValue(kv);
  }
  if (writer.length > 0) hash = crc32(writer.take(), hash);
  const header = { clusterId: 0n, memberId: 0n, revision, raftTerm: 0 };
  return {
    header,
    hash,
    compactRevision,
    hashRevision: lastRevision > 0 ? lastRevision : revision,
  };
}
