/** Lets the library report a problem for which the program has supplied no handler. */

/**
 * Emits a process warning. The runtime prints it on standard error, and a program can receive it
 * with `process.on("warning", ...)`.
 */
export function emitWarning(error: Error): void {
  process.emitWarning(error.message, "RaftWarning");
}
