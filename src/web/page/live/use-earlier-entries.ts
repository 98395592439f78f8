/** Reads the entries that the user scrolls to or selects, if no update has had their text. */

import { useMemo, useState } from "preact/hooks";
import { printable } from "../../../base/text.ts";
import type { LogIndex, Term } from "../../../base/types.ts";
import { mayBeCut } from "../../../formats/trace/events.ts";
import { termAt } from "../../../teaching/trace/node-state.ts";
import type { Replay } from "../../../teaching/trace/steps.ts";
import type { EntriesRequest, EntriesResponse, LiveNode, ReadLabel } from "../../portable/api.ts";
import { showNotice } from "../shell/notice.tsx";
import { withTrimmed } from "./cluster.ts";
import { EarlierEntries, type ShownEntries } from "./earlier-entries.ts";
import type { LiveState } from "./use-live-updates.ts";

/** The pause after a read that has returned no label. */
const RETRY_DELAY_MS = 2_000;

/** A function that asks the server for the labels of a range. It never throws. */
export type EntriesReader = (request: EntriesRequest) => Promise<EntriesResponse>;

/** The logs of an update, completed with the entries that have been read. */
export interface CompletedLogs {
  readonly nodes: readonly LiveNode[];
  readonly labelOf: Replay["labelOf"];
  /** Reads what is missing on the screen, one request at a time. Call it after every render. */
  readonly handleShown: (shown: ShownEntries) => void;
}

/** Returns the logs of `state`, and renders the component again after every read. */
export function useEarlierEntries(state: LiveState, read: EntriesReader): CompletedLogs {
  const { update, history } = state;
  // Another server may show another cluster under the same generation, but it has a new history.
  const reader = useMemo(
    () => ({ entries: new EarlierEntries(), isBusy: false, hasFailed: false }),
    [history],
  );
  const [, render] = useState({});
  const { entries } = reader;
  const { nodes = [], firstIndex = 1 } = update ?? {};

  const labelOf = (index: LogIndex, term: Term): ReadLabel | undefined =>
    entries.labelOf(index, term) ?? history.labelOf(index, term);
  const committedLogAt = (index: LogIndex) =>
    nodes.find((node) => firstIndex <= index && index <= (node.state?.commitIndex ?? 0))?.state;
  const isMissing = (index: LogIndex) => {
    const log = committedLogAt(index);
    return !!log && !history.labelOf(index, termAt(log, index) ?? 0);
  };
  /** Returns the range of the selected entry if the page has only its beginning, or else null. */
  const rangeOfCut = ({ selected }: ShownEntries): EntriesRequest | null => {
    if (selected === null) return null;
    const log = committedLogAt(selected);
    const label =
      log && labelOf(selected, termAt(entries.withEarlierTerms(log, firstIndex), selected) ?? 0);
    const isCut = label && mayBeCut(label) && label.fullText === undefined;
    return isCut ? { from: selected, to: selected } : null;
  };
  const readMissing = async (shown: ShownEntries) => {
    const range = reader.isBusy ? null : (rangeOfCut(shown) ?? entries.nextRange(shown, isMissing));
    if (range === null) return;
    reader.isBusy = true;
    const response = await read(range);
    const labels = "labels" in response ? response.labels : [];
    if ("message" in response && !reader.hasFailed)
      showNotice(`The entries could not be read. ${printable(response.message.split("\n")[0]!)}`);
    reader.hasFailed = "message" in response;
    entries.add(labels, shown);
    if (labels.length === 0) await new Promise((resolve) => setTimeout(resolve, RETRY_DELAY_MS));
    reader.isBusy = false;
    render({});
  };
  return {
    nodes: nodes.map((node) => ({
      ...node,
      state: node.state && entries.withEarlierTerms(node.state, firstIndex),
    })),
    labelOf: withTrimmed(labelOf, firstIndex),
    handleShown: (shown) => void readMissing(shown),
  };
}
