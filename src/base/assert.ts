/** Assertions, which stay enabled in production. A node that violates an invariant stops. */

/** The error for a bug in this program. It is never thrown for invalid input or a failing disk. */
export class InvariantError extends Error {
  override readonly name = "InvariantError";
}

/**
 * Checks an invariant of this program.
 *
 * @param message - A description of the violation, with the values involved. On hot paths, pass a
 *   function, because formatting two numbers takes ten times as long as the check (75 ns).
 * @throws {InvariantError} If `condition` is false.
 */
export function assert(condition: boolean, message: string | (() => string)): asserts condition {
  if (!condition) throw new InvariantError(typeof message === "string" ? message : message());
}
