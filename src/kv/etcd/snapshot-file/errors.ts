/** Defines the reasons for which an import fails, apart from those of the cluster and the disk. */

/** The reason why a file was not imported. `raft kv import --json` prints it. */
export type ImportErrorCode =
  | "NOT_A_SNAPSHOT"
  | "SNAPSHOT_CORRUPT"
  | "CHECKSUM_MISSING"
  | "AUTH_ENABLED"
  | "TOO_LARGE"
  | "REVISION_TOO_HIGH"
  | "STORE_FULL"
  | "STORE_NOT_EMPTY"
  | "IMPORT_CANCELED";

/** The failure of an import that has changed nothing. */
export class ImportError extends Error {
  override readonly name = "ImportError";
  readonly code: ImportErrorCode;
  /** For "STORE_FULL", the size of what the store already holds, in bytes. Otherwise 0. */
  readonly storeBytes: number;

  constructor(code: ImportErrorCode, message: string, storeBytes = 0) {
    super(message);
    this.code = code;
    this.storeBytes = storeBytes;
  }
}

/** Returns the error for a file whose contents etcd cannot have written. */
export function corruptFileError(reason: string): ImportError {
  return new ImportError("SNAPSHOT_CORRUPT", `the file is corrupt (${reason})`);
}
