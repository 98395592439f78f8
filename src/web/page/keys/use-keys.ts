/** Holds the state of the Keys view, polls the server for it, and sends the user's writes. */

import { useEffect, useLayoutEffect, useMemo, useState } from "preact/hooks";
import type { Base64, KeysFailure } from "../../portable/keys-api.ts";
import { requestKeys } from "../live/requests.ts";
import { useTabState } from "../shell/tab-state.ts";
import { useUnloadWarning } from "../shell/unload-warning.ts";
import {
  type CompletedWrite,
  hasChangedSince,
  identifySelected,
  type Precondition,
  type Reading,
  readViewport,
  type SendKeysRequest,
  type Viewport,
} from "./reading.ts";
import { type FieldText, parseText, type ValueText } from "./text.ts";

/** The time from one reading to the next. It lets a countdown show every second. */
const POLL_INTERVAL_MS = 500;
/** The time from a change of the viewport to its reading, which merges quick key presses. */
const DEBOUNCE_MS = 30;
/** The age at which a reading is stale. The next one can take the whole `--timeout` to fail. */
const MAX_READING_AGE_MS = 3_000;

const CONFLICT: KeysFailure = {
  outcome: "failed",
  message: "Nothing was changed, because another write to this key came first.",
};
const RETRY_CONFLICT: KeysFailure = {
  outcome: "failed",
  message: "Another write to this key came first. It may have been your earlier attempt.",
};
const RETRY_FAILED = "Your earlier attempt has no result, and this one has failed.";

/** An edit that has not been saved. Only the user changes it. */
export interface KeyDraft extends ValueText {
  /** The name of a new key, to which `isEscaped` applies too. Null for an existing key. */
  readonly name: string | null;
  readonly precondition: Precondition;
  /** True if the key had a lease, and the user has not agreed to save it without one. */
  readonly expectsLease: boolean;
}

/** The progress or the result of a write, with its message for the user. */
type WriteState =
  | KeysFailure
  | { readonly outcome: "pending"; readonly message: string }
  | ({ readonly outcome: "done"; readonly message: string } & CompletedWrite);

/** The state of the Keys view. It outlives the view, so a visit to another view keeps a draft. */
export interface Keys {
  readonly search: FieldText;
  /** The `from` of each page after the first, up to the current one. */
  readonly pageStarts: readonly Base64[];
  readonly viewport: Viewport;
  /** The latest successful reading, which may be of an earlier viewport. */
  readonly reading: Reading | null;
  /** The reason why the latest request for the keys has failed, or null if it has succeeded. */
  readonly failure: KeysFailure | null;
  /** True if `reading` is too old to be called current, or a later one has failed. */
  readonly isStale: boolean;
  readonly draft: KeyDraft | null;
  /**
   * The state of the latest write to the selected key. Null once a later change has replaced it.
   */
  readonly status: WriteState | null;
  readonly send: SendKeysRequest;
  readonly browse: (search: FieldText, pageStarts?: readonly Base64[]) => void;
  readonly select: (key: Base64) => void;
  readonly setDraft: (draft: KeyDraft | null) => void;
  /** Puts the selected key, or deletes it if `value` is null. Only a success ends the draft. */
  readonly write: (value: Base64 | null, precondition: Precondition) => Promise<void>;
}

/** Returns the state of the Keys view. It reads the store only while `isShown` is true. */
export function useKeys(token: string | null, generation: number, isShown: boolean): Keys {
  const [search, setSearch] = useTabState<FieldText>("search", { text: "", isEscaped: false });
  const [prefix, setPrefix] = useTabState("prefix", "");
  const [pageStarts, setPageStarts] = useTabState<readonly Base64[]>("pages", []);
  const [selected, setSelected] = useTabState("selected", "");
  const [draft, setDraft] = useState<KeyDraft | null>(null);
  const [status, setStatus] = useState<Keys["status"]>(null);
  const [writes, setWrites] = useState(0);
  useEffect(() => setStatus(null), [generation]);
  useUnloadWarning(draft !== null);
  const from = pageStarts.at(-1) ?? "";
  const send: SendKeysRequest = (request, meantFor) => requestKeys(token ?? "", request, meantFor);
  // A new object starts a reading at once, and marks the previous one as outdated.
  const viewport = useMemo(
    () => ({ token, generation, prefix, from, selected }),
    [token, generation, prefix, from, selected, writes, isShown],
  );
  const { reading, failure, isStale } = useReading(isShown ? viewport : null, send);
  const isSuperseded =
    status?.outcome === "done" && reading !== null && hasChangedSince(status, reading);
  return {
    ...{ search, pageStarts, viewport, reading, failure, isStale, draft, send },
    status: isSuperseded ? null : status,
    browse(field, starts = []) {
      setSearch(field);
      setPrefix(parseText(field) ?? prefix);
      setPageStarts(starts);
    },
    select(key) {
      setSelected(key);
      setStatus(null);
    },
    setDraft(next) {
      setDraft(next);
      if (next === null || status?.outcome !== "unknown") setStatus(null);
    },
    async write(value, { generation: meantFor, revision }) {
      setStatus({ outcome: "pending", message: value === null ? "Deleting…" : "Saving…" });
      const request = { type: "write", key: selected, value, revision } as const;
      const response = await send(request, meantFor);
      setWrites((count) => count + 1);
      // The failure of a retry says nothing about an earlier attempt whose outcome is unknown.
      const isRetry = status?.outcome === "unknown";
      if (isRetry && response.outcome === "failed")
        return setStatus({ outcome: "unknown", message: `${RETRY_FAILED} ${response.message}` });
      if (response.outcome !== "done") return setStatus(response);
      if (response.result === "conflict") return setStatus(isRetry ? RETRY_CONFLICT : CONFLICT);
      const isDeletion = value === null;
      const message = `${isDeletion ? "Deleted" : "Saved"} at revision ${response.result}.`;
      setStatus({ outcome: "done", message, revision: response.result, isDeletion });
      setDraft(null);
    },
  };
}

/** Returns the reason why the selected key cannot be written now, or null if it can. */
export function whyUnwritable({ status, failure, reading, viewport }: Keys): string | null {
  if (status?.outcome === "pending") return "A write is in progress.";
  if (failure !== null) return "The store cannot be read now.";
  return reading?.viewport === viewport ? null : "The page is reading the store.";
}

/** Reads a viewport again and again, one reading at a time. A hidden tab reads nothing. */
function useReading(viewport: Viewport | null, send: SendKeysRequest) {
  const [reading, setReading] = useState<Reading | null>(null);
  const [failure, setFailure] = useState<KeysFailure | null>(null);
  const seenRevision = useSeenRevision(viewport, reading);
  useEffect(() => {
    if (viewport === null) return;
    let latest = reading;
    let isActive = true;
    const poll = async () => {
      if (!document.hidden) {
        const result = await readViewport(viewport, latest, send, seenRevision);
        if (!isActive) return;
        if (!("outcome" in result)) latest = result;
        setReading(latest);
        setFailure("outcome" in result ? result : null);
      }
      timer = setTimeout(() => void poll(), POLL_INTERVAL_MS);
    };
    let timer = setTimeout(() => void poll(), DEBOUNCE_MS);
    return () => {
      isActive = false;
      clearTimeout(timer);
    };
  }, [viewport]);
  const [expired, setExpired] = useState<Reading | null>();
  useEffect(() => {
    const timer = setTimeout(() => setExpired(reading), MAX_READING_AGE_MS);
    return () => clearTimeout(timer);
  }, [reading]);
  return { reading, failure, isStale: failure !== null || expired === reading };
}

/** Returns the latest revision of the selected key that this tab has seen, or 0 if it has none. */
function useSeenRevision(viewport: Viewport | null, reading: Reading | null): number {
  const [seen, setSeen] = useTabState("seen", { key: "", revision: 0 });
  const key = reading === null ? "" : identifySelected(reading.viewport);
  const revision = reading?.history.versions[0]?.revision;
  useLayoutEffect(() => {
    if (revision !== undefined) setSeen({ key, revision });
  }, [key, revision]);
  return viewport !== null && seen.key === identifySelected(viewport) ? seen.revision : 0;
}
