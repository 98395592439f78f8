/** Defines the error of a failed search for the cluster and its key. */

/** A cause for which the commands and the library each give their own advice. */
export type LookupProblem =
  | { readonly type: "several clusters"; readonly names: readonly string[] }
  | { readonly type: "untrusted key file"; readonly path: string }
  | { readonly type: "exposed key file"; readonly path: string }
  | { readonly type: "untrusted env file" }
  | { readonly type: "writable env file"; readonly path: string };

/** The cluster or its key cannot be determined. The message says why, but gives no advice. */
export class LookupError extends Error {
  override readonly name = "LookupError";
  /** The cause, or null if the message needs no advice, as for an invalid file or variable. */
  readonly problem: LookupProblem | null;

  constructor(message: string, problem: LookupProblem | null = null) {
    super(message);
    this.problem = problem;
  }
}
