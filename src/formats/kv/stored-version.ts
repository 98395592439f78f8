/** Defines the form in which the store returns its versions and tombstones. */

import { NO_BYTES } from "./keys.ts";
import type { KeyValue, LeaseId, Revision } from "./messages.ts";

/**
 * A `KeyValue` whose key and value lie side by side in a larger buffer. Creating a view of either
 * takes longer than encoding the whole version, so `key` and `value` are getters, and the encoder
 * copies from `source` instead. The spread operator omits getters, so do not apply it to a version.
 */
export class StoredVersion implements KeyValue {
  /** The buffer, which covers all of its memory. The version keeps it alive; see `unpin`. */
  readonly source: Buffer;
  /** The offset of the key in `source`. The value follows the key. */
  readonly start: number;
  readonly keyLength: number;
  readonly valueLength: number;
  readonly createRevision: Revision;
  readonly modRevision: Revision;
  readonly version: number;
  readonly lease: LeaseId;
  #key: Uint8Array | null = null;
  #value: Uint8Array | null = null;

  constructor(
    source: Buffer,
    start: number,
    keyLength: number,
    valueLength: number,
    createRevision: Revision,
    modRevision: Revision,
    version: number,
    lease: LeaseId,
  ) {
    this.source = source;
    this.start = start;
    this.keyLength = keyLength;
    this.valueLength = valueLength;
    this.createRevision = createRevision;
    this.modRevision = modRevision;
    this.version = version;
    this.lease = lease;
  }

  get key(): Uint8Array {
    return (this.#key ??= new Uint8Array(this.source.buffer, this.start, this.keyLength));
  }

  get value(): Uint8Array {
    const { source, start, keyLength, valueLength } = this;
    if (valueLength === 0) return NO_BYTES;
    return (this.#value ??= new Uint8Array(source.buffer, start + keyLength, valueLength));
  }

  /** Returns this version with an empty value. */
  withoutValue(): StoredVersion {
    return this.at(this.source, this.start, 0);
  }

  /** Returns this version with its key and value in another place, which must have their bytes. */
  at(source: Buffer, start: number, valueLength = this.valueLength): StoredVersion {
    return new StoredVersion(
      source,
      start,
      this.keyLength,
      valueLength,
      this.createRevision,
      this.modRevision,
      this.version,
      this.lease,
    );
  }
}
