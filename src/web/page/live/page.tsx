/** Connects the page of a running cluster to the server, and switches between its views. */

import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useMemo, useState } from "preact/hooks";
import { buildReplay } from "../../../teaching/trace/replay.ts";
import { useTabState } from "../shell/tab-state.ts";
import { useKeys } from "../keys/use-keys.ts";
import { KeysView } from "../keys/view.tsx";
import { ReplayView } from "../replay/view.tsx";
import { App, type View } from "../shell/app.tsx";
import { useActions } from "./actions.tsx";
import { latestElectionStart } from "./election.ts";
import { GrowingRecording, type PageHistory } from "./history.ts";
import { requestEntries } from "./requests.ts";
import { useToken } from "./token.ts";
import { useLiveUpdates } from "./use-live-updates.ts";
import { verdictOf } from "./verdict.ts";
import { LiveView } from "./view.tsx";

/** The shortest time from one build of an open replay to the next. */
const MIN_REBUILD_INTERVAL_MS = 1_000;

/** The time between two builds as a multiple of a build's duration, for slow machines. */
const REBUILD_INTERVAL_FACTOR = 20;

/** The time for which the page says that it has moved on to a new cluster. */
const RESTART_NOTICE_MS = 60_000;

/** Shows the cluster that `raft ui` watches: its live view, its keys or its replay. */
export function LivePage(): VNode {
  const token = useToken();
  const state = useLiveUpdates(token);
  const actions = useActions(token, state.update?.generation ?? 0);
  // The recording exists only while the replay is shown, and once the page has all events.
  const [opened, setOpened] = useState<{ history: PageHistory; recording?: GrowingRecording }>();
  const { history, update, replacedAtMs, receivedAtMs } = state;
  const showsReplay = opened?.history === history;
  const recording = showsReplay ? opened.recording : undefined;
  // The replay opens at the latest election, which may be among the events that have yet to arrive.
  const isBehind = state.connection === "connected" && update!.hasMore;
  useLayoutEffect(() => {
    if (showsReplay && recording === undefined && !isBehind)
      setOpened({ history, recording: new GrowingRecording(history) });
  });
  const [wantsKeys, setWantsKeys] = useTabState("shows-keys", false);
  // Until the first update, the live view explains what is missing, such as the token.
  const showsKeys = wantsKeys && update !== null;
  const keys = useKeys(token, update?.generation ?? 0, showsKeys);
  const view = showsKeys ? "keys" : showsReplay ? "replay" : "live";
  const showView = (next: View) => {
    setWantsKeys(next === "keys");
    if (next === view) return;
    setOpened(next === "replay" ? { history } : undefined);
  };

  const title = update === null ? "Cluster" : `Cluster “${update.cluster}”`;
  const verdict = verdictOf(state, false);
  const isBusy = update?.isSampling === true && !verdict.isStale;
  const caveats = [
    recording?.isFull && "The replay is full. Open it again for newer events.",
    isBusy && "The cluster is busy, so the replay shows a sample.",
    !isBusy && recording?.isSampled && "The cluster was busy, so the replay shows a sample.",
    history.hasGap && "A buffer overflowed, so the replay lacks some events.",
    recording?.isTruncated && "The replay no longer has the oldest events.",
  ].filter((notice) => typeof notice === "string");
  // The header of the replay has room for two lines. Its steps also mark each gap and sample.
  const current = verdict.tone === "bad" ? [`Now: ${verdict.title}.`] : [];
  const restart =
    replacedAtMs !== null && receivedAtMs - replacedAtMs < RESTART_NOTICE_MS
      ? ["The previous cluster is gone, so the page has started afresh."]
      : [];
  const notices =
    recording === undefined ? [...restart, ...caveats] : [...current, ...caveats].slice(0, 2);
  const status = (
    <p class="live-notices" role="status">
      {notices.map((notice) => (
        <span key={notice}>{notice} </span>
      ))}
    </p>
  );
  return (
    <App title={title} views={{ current: view, onChange: showView }} status={recording && status}>
      {showsKeys ? (
        <KeysView keys={keys} verdict={verdict} />
      ) : !showsReplay ? (
        // A new cluster ends a pause, and closes any dialog about the previous one.
        <LiveView
          key={update?.generation}
          state={state}
          actions={actions}
          readEntries={(request) => requestEntries(token!, request, update!.generation)}
          notices={status}
          onReplay={() => showView("replay")}
        />
      ) : recording === undefined ? (
        <p class="panel placeholder">Reading the remaining events…</p>
      ) : (
        <LiveReplay recording={recording} title={title} />
      )}
    </App>
  );
}

/** Shows the replay, and adds new events to its end now and then. */
function LiveReplay({ recording, title }: { recording: GrowingRecording; title: string }): VNode {
  const [snapshot, setSnapshot] = useState(() => recording.toRecording(title));
  const { view, buildMs } = useMemo(() => {
    const startedMs = performance.now();
    const replay = buildReplay(snapshot);
    // The element is memoized too, so that an update from the server does not render it again.
    const element = <ReplayView replay={replay} startOf={latestElectionStart} />;
    return { view: element, buildMs: performance.now() - startedMs };
  }, [snapshot]);

  useEffect(() => {
    const intervalMs = Math.max(MIN_REBUILD_INTERVAL_MS, REBUILD_INTERVAL_FACTOR * buildMs);
    const timer = setInterval(() => {
      if (recording.extend()) setSnapshot(recording.toRecording(title));
    }, intervalMs);
    return () => clearInterval(timer);
  }, [recording, title, buildMs]);
  return view;
}
