/** Reads the part of the store that the Keys view shows. It reads a value only after a change. */

import type {
  Base64,
  KeyList,
  KeysFailure,
  KeysRequest,
  KeysResponse,
  KeyVersion,
  VersionList,
} from "../../portable/keys-api.ts";

/** A function that sends a request to the server, and never throws. */
export type SendKeysRequest = <Request extends KeysRequest>(
  request: Request,
  generation: number,
) => Promise<KeysResponse<Request["type"]>>;

/** Identifies a cluster. Each server has its own token, and counts its own generations. */
interface ClusterIdentity {
  readonly token: string | null;
  readonly generation: number;
}

/** The part of the store that the user has chosen. An empty `selected` stands for no key. */
export interface Viewport extends ClusterIdentity {
  readonly prefix: Base64;
  readonly from: Base64;
  readonly selected: Base64;
}

/** Returns a string that identifies the selected key together with its cluster. */
export function identifySelected({ token, generation, selected }: Viewport): string {
  return [token, generation, selected].join();
}

/** The result of one poll: the keys, values and versions that a viewport shows. */
export interface Reading {
  readonly viewport: Viewport;
  readonly list: KeyList;
  /** The values of the rows. A large value can be missing or outdated for a few readings. */
  readonly previews: ReadonlyMap<Base64, KeyVersion>;
  /** The store's revision at the previous reading. A row with a later one has just changed. */
  readonly previousRevision: number;
  /** The current version of the selected key, or null if the key does not exist. */
  readonly current: KeyVersion | null;
  /** The newest versions of the selected key. They remain after the key has been deleted. */
  readonly history: VersionList;
}

const NO_VERSIONS: VersionList = { versions: [], earlier: "none" };

/**
 * Reads a viewport with at most three requests, and reuses what `previous` already has.
 *
 * @param seenRevision - A revision at which the selected key existed, or 0 if none is known. The
 *   store finds the versions of a deleted key only from such a revision.
 */
export async function readViewport(
  viewport: Viewport,
  previous: Reading | null,
  send: SendKeysRequest,
  seenRevision = 0,
): Promise<Reading | KeysFailure> {
  const { generation, prefix, from, selected } = viewport;
  const listed = await send({ type: "list", prefix, from, selected }, generation);
  if (listed.outcome !== "done") return listed;
  const list = listed.result;
  const isSameStore =
    previous?.viewport.token === viewport.token && previous.viewport.generation === generation;
  const known = isSameStore ? previous : null;

  const rows = list.rows.filter((row) => "key" in row);
  const previews = new Map(
    [...(known?.previews ?? [])].filter(([key]) => rows.some((row) => row.key === key)),
  );
  const knownRevision = (key: Base64) => previews.get(key)?.revision ?? 0;
  // The oldest come first, so that a large value that changes often cannot starve the others.
  const keys = rows
    .flatMap(({ key, revision }) => (knownRevision(key) < revision ? key : []))
    .sort((a, b) => knownRevision(a) - knownRevision(b));
  if (keys.length > 0) {
    const response = await send({ type: "previews", keys }, generation);
    if (response.outcome !== "done") return response;
    for (const preview of response.result) previews.set(preview.key, preview);
  }

  let history = known?.viewport.selected === selected ? known.history : NO_VERSIONS;
  let exists = list.selected !== null;
  const isOutdated = exists
    ? list.selected!.revision !== history.versions[0]?.revision
    : history === NO_VERSIONS && seenRevision > 0;
  if (isOutdated) {
    const revision = exists ? 0 : seenRevision;
    const response = await send({ type: "history", key: selected, revision }, generation);
    if (response.outcome !== "done") return response;
    // The key may have been deleted since it was listed. Its known versions then remain.
    if (exists && response.result.versions.length === 0) exists = false;
    else history = response.result;
  }
  const current = exists ? history.versions[0]! : null;
  const previousRevision = known?.list.revision ?? list.revision;
  return { viewport, list, previews, previousRevision, current, history };
}

/** The state of a key that the user has seen, and that a write therefore requires. */
export interface Precondition extends ClusterIdentity {
  /** The revision of the key, or 0 if the key must not exist. */
  readonly revision: number;
}

/** Returns the precondition that the selected key is as `reading` shows it. */
export function preconditionOf({ viewport, current }: Reading): Precondition {
  const { token, generation } = viewport;
  return { token, generation, revision: current?.revision ?? 0 };
}

/** Says why the selected key does not meet a precondition, or returns null if it does. */
export function describeConflict(expected: Precondition, reading: Reading): string | null {
  const { viewport, current } = reading;
  if (expected.token !== viewport.token) return "This may be another cluster now.";
  if (expected.generation !== viewport.generation) return "The cluster was replaced.";
  if (expected.revision === 0) return current === null ? null : "This key already exists.";
  if (current === null) return "The key was deleted, or its lease expired.";
  if (current.createRevision > expected.revision) return "The key was deleted and created again.";
  return current.revision === expected.revision ? null : "The key was changed in the meantime.";
}

/** A successful write of the page. */
export interface CompletedWrite {
  /** The store's revision that the write has created. */
  readonly revision: number;
  readonly isDeletion: boolean;
}

/** Checks whether the selected key has changed after a write. `reading` may predate that write. */
export function hasChangedSince(write: CompletedWrite, reading: Reading): boolean {
  const { list, current, history } = reading;
  if ((history.versions[0]?.revision ?? 0) > write.revision) return true;
  // A deletion adds no version.
  return !write.isDeletion && current === null && list.revision > write.revision;
}
