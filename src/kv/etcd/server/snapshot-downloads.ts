/** Serves the method Snapshot, which `etcdctl snapshot save` calls. */

import type { Clock } from "../../../base/os/clock.ts";
import { etcdError } from "../../../formats/kv/errors.ts";
import type { EtcdSnapshotResponse, ResponseHeader } from "../../../formats/kv/messages.ts";
import { STORAGE_VERSION } from "../api.ts";
import { writeSnapshotFile } from "../snapshot-file/writer.ts";
import type { Store } from "../../store/store.ts";

/** The limit on downloads at one time. Each keeps the versions of its revision in memory. */
export const MAX_DOWNLOADS = 8;
/** The time after which a download fails if its client reads nothing. */
export const DOWNLOAD_STALL_TIMEOUT_MS = 60_000;

/** The downloads of one server. */
export class SnapshotDownloads {
  readonly #store: Pick<Store, "contents">;
  readonly #clock: Clock;
  readonly #header: () => ResponseHeader;
  readonly #running = new Set<Generator>();

  constructor(store: Pick<Store, "contents">, clock: Clock, header: () => ResponseHeader) {
    this.#store = store;
    this.#clock = clock;
    this.#header = header;
  }

  /**
   * Yields a snapshot file of the store as it is now. Other requests run between its steps.
   *
   * @throws {EtcdError} If there are too many downloads, or the client has stopped reading.
   */
  async *download(signal?: AbortSignal): AsyncGenerator<EtcdSnapshotResponse> {
    if (this.#running.size >= MAX_DOWNLOADS) throw etcdError("tooManyRequests");
    const header = this.#header();
    const parts = writeSnapshotFile(this.#store.contents());
    const release = (): void => {
      this.#running.delete(parts);
      parts.return(null);
    };
    let cancelTimer = (): void => {};
    this.#running.add(parts);
    try {
      for (const part of parts) {
        if (part !== undefined) {
          cancelTimer = this.#clock.after(DOWNLOAD_STALL_TIMEOUT_MS, release);
          yield { header, ...part, version: STORAGE_VERSION };
          cancelTimer();
        }
        await new Promise<void>((resolve) => this.#clock.defer(resolve));
        if (signal?.aborted === true || !this.#running.has(parts)) throw etcdError("timeout");
      }
    } finally {
      cancelTimer();
      release();
    }
  }
}
