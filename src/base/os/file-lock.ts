/**
 * A lock between the processes of one machine, which the kernel releases however its holder exits.
 * It is a write transaction of SQLite, the only file lock that Bun offers on every platform.
 */

import { Database } from "bun:sqlite";

/** An advisory lock on one file. No method blocks, and the file stays empty. */
export class FileLock {
  readonly #database: Database;

  /**
   * Opens the file, and creates it if it is missing. The lock is not held yet.
   *
   * @throws If the file cannot be opened or created.
   */
  constructor(path: string) {
    this.#database = new Database(path, { create: true, readwrite: true });
  }

  /** Takes the lock unless another process holds it. Returns whether this process holds it now. */
  tryAcquire(): boolean {
    if (this.#database.inTransaction) return true;
    try {
      this.#database.run("PRAGMA journal_mode = MEMORY");
      // Unlike EXCLUSIVE, IMMEDIATE succeeds for exactly one of several simultaneous attempts.
      this.#database.run("BEGIN IMMEDIATE");
      return true;
    } catch (error) {
      if (String((error as { code?: unknown }).code).startsWith("SQLITE_BUSY")) return false;
      throw error;
    }
  }

  /** Releases the lock, if this process holds it. */
  release(): void {
    if (this.#database.inTransaction) this.#database.run("ROLLBACK");
  }
}
