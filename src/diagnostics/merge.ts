/** Merges the diagnostics of several nodes that have the same problem. Performs no I/O. */

import type { Diagnostic } from "./diagnostics.ts";

/** The fields in which two diagnostics of the same problem can differ. */
const PER_NODE_FIELDS: ReadonlySet<string> = new Set([
  "ids",
  "peers",
  "sinceMs",
  "unresponsiveMs",
  "stopped",
  "stalledMs",
]);

/** Replaces diagnostics that differ only in their nodes with one that names all of those nodes. */
export function mergeDiagnostics(diagnostics: readonly Diagnostic[]): readonly Diagnostic[] {
  const groups = Map.groupBy(diagnostics, (diagnostic) =>
    JSON.stringify(diagnostic, (name, value: unknown) =>
      PER_NODE_FIELDS.has(name) ? undefined : value,
    ),
  );
  return [...groups.values()].map((group) => group.reduce(merge));
}

/** Merges two diagnostics of the same problem. The result states only what is true of both. */
function merge(a: Diagnostic, b: Diagnostic): Diagnostic {
  if (a.type === "unreachable" && b.type === "unreachable") {
    const latest = (a.sinceMs ?? 0) > (b.sinceMs ?? 0) ? a : b;
    const peers = [...a.peers, ...b.peers].toSorted((left, right) => left.id - right.id);
    return { ...latest, peers, stopped: a.stopped && b.stopped };
  }
  if (a.type === "stalled" && b.type === "stalled")
    return { ...a, peers: [...a.peers, ...b.peers], stalledMs: Math.min(a.stalledMs, b.stalledMs) };
  if ("ids" in a && "ids" in b) return { ...a, ids: [...new Set([...a.ids, ...b.ids])] };
  if ("peers" in a && "peers" in b && a.type !== "two clusters")
    return { ...a, peers: [...a.peers, ...b.peers] };
  return a;
}
