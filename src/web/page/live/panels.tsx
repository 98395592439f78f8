/** Lists the locks of the cluster, and the child processes of its nodes. */

import type { ComponentChildren } from "preact";
import { formatNodes } from "../../../base/lists.ts";
import { printable } from "../../../base/text.ts";
import type { LiveUpdate, LockRow } from "../../portable/api.ts";

/** Lists the locks with their holders and the number of their waiters. */
export function LocksPanel({ locks }: Pick<LiveUpdate, "locks">) {
  return (
    <Panel title="Locks">
      {locks === null ? (
        <p class="muted">Unknown until the store responds.</p>
      ) : locks.length === 0 ? (
        <p class="muted">No lock is held.</p>
      ) : (
        <NameList rows={locks.map((lock) => [lock.name, describeLock(lock)])} />
      )}
    </Panel>
  );
}

/** Shows how full the key-value store is, and lists the processes, the working ones last. */
export function ProcessesPanel({ services, store }: Pick<LiveUpdate, "services" | "store">) {
  const sorted = services.toSorted(
    (a, b) => Number(a.state === "serving") - Number(b.state === "serving"),
  );
  const rows = [...Map.groupBy(sorted, ({ kind, state }) => `${kind} ${state}`)].map(
    ([name, group]): [string, string] => [
      name,
      formatNodes([...new Set(group.map(({ node }) => node))]),
    ],
  );
  if (store !== null) {
    const percent = Math.floor((100 * store.dataBytes) / store.quotaBytes);
    const count = (number: number, noun: string): string =>
      `${number.toLocaleString("en-US")} ${noun}${number === 1 ? "" : "s"}`;
    const leases = store.leases === 0 ? "" : `, ${count(store.leases, "lease")}`;
    rows.unshift([`store ${percent}% full`, count(store.keys, "key") + leases]);
  }
  return (
    <Panel title="Node processes">
      <NameList rows={rows} />
    </Panel>
  );
}

/**
 * Shows text that a client or node has chosen. Control characters become visible, and right-to-left
 * text cannot reorder the words around it.
 */
function Untrusted({ text }: { readonly text: string }) {
  return <bdi>{printable(text)}</bdi>;
}

function Panel(props: { readonly title: string; readonly children: ComponentChildren }) {
  return (
    <section class="panel live-panel" aria-label={props.title}>
      <h2>{props.title}</h2>
      {/* The list scrolls, so the keyboard must be able to reach it. */}
      <div class="live-panel-body" tabIndex={0}>
        {props.children}
      </div>
    </section>
  );
}

function NameList({ rows }: { readonly rows: readonly (readonly [string, string])[] }) {
  return (
    <ul>
      {rows.map(([name, description]) => (
        <li key={name} class="live-named">
          <Untrusted text={name} /> <Untrusted text={description} />
        </li>
      ))}
    </ul>
  );
}

function describeLock({ holder, token, waiting }: LockRow): string {
  return `${waiting > 0 ? `${waiting} waiting, ` : ""}held by ${holder}, token ${token}`;
}
