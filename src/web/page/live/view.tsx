/** Lays out the live view: the verdict, the nodes, their logs, the actions and the panels. */

import type { ComponentProps, VNode } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import type { LiveUpdate } from "../../portable/api.ts";
import { ClusterDiagram } from "../cluster/diagram.tsx";
import { ENTRY_STATUSES } from "../cluster/log-window.ts";
import { LogTable } from "../cluster/logs.tsx";
import { focusDiagram, Inspector } from "../inspector/inspector.tsx";
import { useSelection } from "../inspector/use-selection.ts";
import { KeyButton } from "../shell/controls.tsx";
import { useShortcuts } from "../shell/shortcuts.ts";
import { ActionBar, type Actions, type ActionOnNode, failureOf } from "./actions.tsx";
import { obstacleToActions } from "./availability.ts";
import { Chart } from "./chart.tsx";
import { sceneOf } from "./cluster.ts";
import { Problem, Remedies, VerdictBanner } from "./health.tsx";
import { NodeActions } from "./node-actions.tsx";
import { LocksPanel, ProcessesPanel } from "./panels.tsx";
import { explainResult, UnresolvedEntries } from "./results.tsx";
import { type EntriesReader, useEarlierEntries } from "./use-earlier-entries.ts";
import type { LiveState } from "./use-live-updates.ts";
import { type HealthVerdict, verdictOf } from "./verdict.ts";

interface LiveViewProps {
  readonly state: LiveState;
  readonly actions: Actions;
  readonly readEntries: EntriesReader;
  /** Opens the replay at the latest election. */
  readonly onReplay: () => void;
  /** The notes on what the replay lacks. */
  readonly notices: VNode;
}

/** Shows the latest state of the cluster, or the state at which the user has paused the view. */
export function LiveView(props: LiveViewProps): VNode {
  const { state: latest, actions, onReplay, notices } = props;
  const [paused, setPaused] = useState<LiveState | null>(null);
  const state = paused ?? latest;
  const { update, history } = state;
  const verdict = verdictOf(state, paused !== null);
  const pause = {
    keys: ["p"],
    label: paused === null ? "Pause" : "Resume",
    run: () => setPaused(paused === null && update !== null ? latest : null),
  };
  useShortcuts([pause]);
  const { nodes, labelOf, handleShown } = useEarlierEntries(state, props.readEntries);
  const scene = sceneOf(nodes);
  const selection = useSelection(scene);
  useFocusFallback();

  if (update === null) return <EmptyView verdict={verdict} />;
  const hosts = new Map(update.nodes.map(({ id, host }) => [id, host]));
  const hasProblems =
    failureOf(actions) !== null || actions.appends.unresolved.length + verdict.problems.length > 0;
  const { subject } = selection;
  const selected = subject?.kind === "entry" ? subject.index : null;
  const actionProps = {
    update: latest.update ?? update,
    obstacle: obstacleToActions(latest.connection === "connected", actions.pending !== null),
    perform: (action: ActionOnNode) => {
      setPaused(null);
      actions.perform(action);
    },
  };
  return (
    <div
      class="live"
      style={{ "--rows": String(scene.nodes.length) }}
      data-stale={verdict.isStale}
      data-has-problems={hasProblems}
    >
      <VerdictBanner verdict={verdict}>
        <KeyButton shortcut={pause} />
      </VerdictBanner>
      <section class="panel live-diagram" aria-label="Cluster" tabIndex={-1}>
        <ClusterDiagram {...{ scene, hosts, selection }} />
        {verdict.isStale && scene.nodes.length > 0 && <p class="live-stale">Not current</p>}
      </section>
      <div class="side-panels">
        {subject !== null && (
          <Inspector
            {...{ subject, scene, labelOf }}
            isStale={verdict.isStale}
            onClose={() => selection.select(null)}
          >
            {subject.kind === "node" && (
              <NodeActions key={subject.node} id={subject.node} {...actionProps} />
            )}
          </Inspector>
        )}
        <ActionBar
          update={actionProps.update}
          obstacle={obstacleToActions(latest.connection === "connected", false)}
          actions={actions}
          onAppend={() => setPaused(null)}
          onReplay={history.hasElection || update.hasMore ? onReplay : null}
        >
          {notices}
        </ActionBar>
        {hasProblems && <Problems {...{ actions, verdict }} />}
        <Logs
          {...{ scene, labelOf, selection }}
          onRender={(columns) => handleShown({ columns, selected })}
        />
        {subject === null && <Panels update={update} />}
      </div>
    </div>
  );
}

/** Says why the page has no update yet. */
function EmptyView({ verdict }: { readonly verdict: HealthVerdict }): VNode {
  return (
    <div class="live-empty">
      <VerdictBanner verdict={verdict} />
      {verdict.problems.length > 0 && <Remedies problems={verdict.problems} />}
    </div>
  );
}

/** Lists the actions that have not succeeded, and then the problems of the cluster. */
function Problems(props: { readonly actions: Actions; readonly verdict: HealthVerdict }): VNode {
  const failure = failureOf(props.actions);
  return (
    <Remedies problems={props.verdict.problems}>
      {failure !== null && <Problem lines={explainResult(failure)} />}
      <UnresolvedEntries appends={props.actions.appends} hasKey={failure === null} />
    </Remedies>
  );
}

/** Focuses the diagram if an update removes the focused element, such as the oldest entry. */
function useFocusFallback(): void {
  const before = document.activeElement;
  useLayoutEffect(() => {
    if (before !== document.body && document.activeElement === document.body) focusDiagram();
  });
}

function Logs(props: Omit<ComponentProps<typeof LogTable>, "legend">): VNode {
  return (
    <section class="panel live-logs" aria-label="Logs">
      {props.scene.nodes.length === 0 ? (
        <p class="placeholder">No log is known yet.</p>
      ) : (
        <LogTable {...props} legend={ENTRY_STATUSES} foldsInternal />
      )}
    </section>
  );
}

function Panels({ update }: { readonly update: LiveUpdate }): VNode {
  const { samples, nowMs } = update;
  return (
    <div class="live-panels">
      <Chart title="Commit rate" unit="entries/s" field="commitRate" {...{ samples, nowMs }} />
      <Chart title="Commit latency" unit="ms" field="latencyMs" {...{ samples, nowMs }} />
      <LocksPanel locks={update.locks} />
      {/* The page's own server alone is not worth the space. */}
      {update.services.some(({ kind }) => kind !== "ui") && (
        <ProcessesPanel services={update.services} store={update.store} />
      )}
    </div>
  );
}
