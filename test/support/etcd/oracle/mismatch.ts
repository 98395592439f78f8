/** Defines the error that reports a difference between etcd and our server. */
import { toMessage } from "./endpoint.ts";

/** A difference that is not permitted. */
export class Mismatch extends Error {
  override readonly name = "Mismatch";

  /** @param subject - What differs, such as a request. */
  constructor(subject: string, expected: unknown, actual: unknown) {
    super(`${subject}\n  etcd: ${format(expected)}\n  ours: ${format(actual)}`);
  }
}

/** Formats a value as one line of ASCII, with sorted fields and shortened strings. */
export function format(value: unknown): string {
  const shorten = (_: string, field: unknown): unknown => {
    if (typeof field === "string" && field.length > 120)
      return `${field.slice(0, 8)}... (${field.length} bytes)`;
    if (typeof field !== "object" || field === null || Array.isArray(field)) return field;
    return Object.fromEntries(Object.entries(field).sort(([a], [b]) => (a < b ? -1 : 1)));
  };
  const escape = (character: string) => `\\x${character.charCodeAt(0).toString(16)}`;
  return JSON.stringify(toMessage(value) ?? null, shorten).replace(/[\x7f-\xff]/g, escape);
}
