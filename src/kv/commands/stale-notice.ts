/** Tells the user of `--stale` that a result may be out of date. */

import type { Terminal } from "../../cli/output/terminal.ts";
import { labeled } from "../../diagnostics/format.ts";

/** Prints a note if a read has fallen back on a single node, and remembers that for the JSON. */
export class StaleNotice {
  /** The fields that the JSON of the result gets. They are known once the read has returned. */
  jsonFields: { readonly stale?: true } = {};
  readonly #terminal: Terminal;

  constructor(terminal: Terminal) {
    this.#terminal = terminal;
  }

  /** The handler for the read's option `onStale`. */
  readonly onStale = (revision: number): void => {
    this.jsonFields = { stale: true };
    const text = `the result may be out of date, because no quorum has confirmed that revision ${revision} is the latest`;
    this.#terminal.printMessage(labeled("note", text));
  };
}
