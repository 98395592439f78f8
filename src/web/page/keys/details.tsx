/** Shows the selected key with its lease and its versions, and asks before it deletes the key. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { printable } from "../../../base/text.ts";
import {
  type KeyVersion,
  MAX_VALUE_BYTES,
  type VersionList,
  whyReserved,
} from "../../portable/keys-api.ts";
import { Dialog } from "../shell/controls.tsx";
import { Button, KeyName, Preview, Value, VALUE_LIMIT } from "./controls.tsx";
import { formatDraft } from "./draft-text.ts";
import { describeDeletion } from "./effects.ts";
import { describeConflict, preconditionOf, type Reading } from "./reading.ts";
import { formatCountdown } from "./text.ts";
import { type Keys, whyUnwritable } from "./use-keys.ts";

const MISSING = "The key no longer exists.";
const COMPACTED = "The earlier versions have been compacted.";
const TOO_LARGE = `The page edits values of up to ${VALUE_LIMIT}. Use “raft kv put” for this one.`;

/** Shows the selected key. `reading` is null until the key has been read. */
export function KeyDetails({ keys, reading }: { keys: Keys; reading: Reading | null }): VNode {
  // An earlier version that the user has chosen stays on the screen while the key changes.
  const [chosen, setChosen] = useState<KeyVersion | null>(null);
  const [toDelete, setToDelete] = useState<Reading | null>(null);
  const current = reading?.current ?? null;
  const shown = chosen ?? reading?.history.versions[0];
  const isEarlier = shown !== undefined && shown !== current;
  const lease = keys.isStale ? null : reading?.list.selected?.lease;
  const isTooLarge = shown !== undefined && shown.sizeBytes > MAX_VALUE_BYTES;
  const whyReadOnly = whyReserved(keys.viewport.selected) ?? (isTooLarge ? TOO_LARGE : null);
  const edit = () => {
    const precondition = preconditionOf(reading!);
    const expectsLease = shown!.hasLease || reading!.history.versions[0]?.hasLease === true;
    keys.setDraft({ ...formatDraft(shown!.value, false), name: null, precondition, expectsLease });
  };
  const currentLabel = keys.isStale ? "Last known value" : "Current value";
  return (
    <>
      <div class="keys-bar">
        <h2 tabIndex={0}>
          <KeyName bytes={keys.viewport.selected} />
        </h2>
        <Button
          label={isEarlier ? "Restore" : "Edit"}
          hotkey="e"
          class="primary"
          reason={whyUnwritable(keys) ?? whyReadOnly ?? (shown ? null : MISSING)}
          run={edit}
        />
        <Button
          label="Delete"
          hotkey="x"
          reason={whyUnwritable(keys) ?? (current === null ? MISSING : null)}
          run={() => setToDelete(reading)}
        />
      </div>
      {reading !== null && current === null && <p class="keys-warning">{MISSING}</p>}
      {shown === undefined && reading?.history.earlier === "compacted" && <p>{COMPACTED}</p>}
      {whyReadOnly !== null && <p>{whyReadOnly}</p>}
      {lease && (
        <p>
          Expires in <span class="keys-lease">{formatCountdown(lease.remainingMs)}</span> unless
          lease {lease.id} is renewed.
        </p>
      )}
      {reading !== null && shown !== undefined && (
        <>
          <Value label={isEarlier ? "Earlier value" : currentLabel} version={shown} />
          <Versions
            keys={keys}
            newest={reading.history}
            shown={shown}
            onChoose={(version) => setChosen(version === current ? null : version)}
          />
        </>
      )}
      {toDelete && <DeleteDialog keys={keys} seen={toDelete} onClose={() => setToDelete(null)} />}
    </>
  );
}

interface VersionsProps {
  readonly keys: Keys;
  readonly newest: VersionList;
  readonly shown: KeyVersion;
  readonly onChoose: (version: KeyVersion) => void;
}

function Versions({ keys, newest, shown, onChoose }: VersionsProps): VNode {
  const [older, setOlder] = useState<VersionList | null>(null);
  const [error, setError] = useState<string | null>(null);
  const { versions, earlier } = older ?? newest;
  const oldestRevision = versions.at(-1)?.revision ?? 0;
  const end = {
    none: `The key was created at revision ${oldestRevision}.`,
    compacted: COMPACTED,
    unread: null,
  }[earlier];
  const readOlder = async () => {
    const { selected: key, generation } = keys.viewport;
    const request = { type: "history", key, revision: oldestRevision - 1 } as const;
    const response = await keys.send(request, generation);
    if (response.outcome === "done") setOlder(response.result);
    setError(response.outcome === "done" ? null : printable(response.message.split("\n")[0]!));
  };
  return (
    <section class="keys-versions" aria-label="Versions">
      <ul class="keys-rows">
        {versions.map((version) => (
          <li key={version.revision}>
            <button
              type="button"
              class="keys-row"
              aria-current={version.revision === shown.revision}
              onClick={() => onChoose(version)}
            >
              <span>Version {version.version}</span> <Preview version={version} />{" "}
              <span class="muted">revision {version.revision}</span>
            </button>
          </li>
        ))}
      </ul>
      <div class="keys-bar">
        <p class="muted">{error ?? end}</p>
        <Button
          label="Newest"
          hotkey="w"
          reason={older === null ? "These are the newest versions." : null}
          run={() => setOlder(null)}
        />
        <Button
          label="Older"
          hotkey="o"
          reason={end ?? whyUnwritable(keys)}
          run={() => void readOlder()}
        />
      </div>
    </section>
  );
}

/** Offers to delete the version that the user has `seen`, and no later one. */
function DeleteDialog(props: { keys: Keys; seen: Reading; onClose: () => void }): VNode {
  const { keys, seen, onClose } = props;
  const precondition = preconditionOf(seen);
  const reason = whyUnwritable(keys) ?? describeConflict(precondition, keys.reading!);
  // Use the newest reading while the key exists, because a waiter can become the holder.
  const warning = describeDeletion(keys.reading!.current === null ? seen : keys.reading!);
  const confirm = () => {
    if (reason !== null) return;
    onClose();
    void keys.write(null, precondition);
  };
  return (
    <Dialog title="Delete this key?" class="keys-dialog" onClose={onClose}>
      <code>
        <KeyName bytes={seen.viewport.selected} />
      </code>
      {/* The panel behind the dialog may show only earlier versions. */}
      <p>
        Value: {seen.current!.sizeBytes === 0 ? "(empty)" : <Preview version={seen.current!} />}
      </p>
      {warning !== null && <p class="keys-warning">{warning}</p>}
      <p role="status" class={reason === null ? "muted" : "keys-warning"}>
        {reason ?? `The key is deleted only if it is still at version ${seen.current!.version}.`}
      </p>
      <div class="keys-bar">
        <button type="button" class="danger" aria-disabled={reason !== null} onClick={confirm}>
          Delete
        </button>
        <button type="button" onClick={onClose}>
          Cancel <kbd aria-hidden="true">Esc</kbd>
        </button>
      </div>
    </Dialog>
  );
}
