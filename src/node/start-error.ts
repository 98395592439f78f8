/** Defines the error that prevents a node from starting. */

/** Identifies why a node could not start. */
export type StartErrorCode =
  /** Another process has locked the data directory. */
  | "DATA_DIR_LOCKED"
  /**
   * The data directory belongs to another node or cluster, or contains unrelated files. Or the key
   * is from an unfinished rotation in which this node has taken no part.
   */
  | "DATA_DIR_MISMATCH"
  /** The operating system refused an operation on the data directory, or the disk is full. */
  | "DATA_DIR_UNUSABLE"
  /** The data was written in a format that this version of raft cannot read. */
  | "UNSUPPORTED_FORMAT"
  /** A file in the data directory is corrupt or missing. */
  | "DATA_CORRUPT"
  /** The node cannot listen on its UDP port. */
  | "PORT_UNAVAILABLE"
  /** The package with the executable is missing or of another version, or the executable fails. */
  | "EXECUTABLE_UNAVAILABLE";

/**
 * The error of a node that cannot start, for example because its port is in use.
 *
 * @example
 * if (error instanceof StartError && error.code === "DATA_DIR_LOCKED") console.log("in use");
 */
export class StartError extends Error {
  override readonly name = "StartError";
  /** The reason for the failure. Programs should check the code, because messages may change. */
  readonly code: StartErrorCode;
  /** A description of what failed and why, without advice. */
  readonly summary: string;

  /**
   * Creates the error.
   *
   * @param options - `message` is a longer text for an operator, which may suggest commands. The
   *   default is `summary`.
   */
  constructor(
    code: StartErrorCode,
    summary: string,
    options: ErrorOptions & { readonly message?: string } = {},
  ) {
    super(options.message ?? summary, options);
    this.code = code;
    this.summary = summary;
  }
}
