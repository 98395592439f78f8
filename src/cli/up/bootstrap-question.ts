/**
 * Asks the user before a node bootstraps with the nodes of other accounts. The node keeps running
 * and logging meanwhile, so the question is a line of its own, and the answer is polled.
 */

import { type BootstrapGroup, DEFAULT_CLUSTER } from "../../base/access.ts";
import { splitUserHost } from "../../base/hosts.ts";
import { userAtHost } from "../../base/os/host.ts";
import type { Keyboard } from "../../base/os/keyboard.ts";
import { formatPeers } from "../../diagnostics/messages/bootstrap.ts";
import type { BootstrapConsent, ConsentAnswer, NodeOptions } from "../../node/types.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { isYes } from "../confirmation.ts";
import { EVENT_LEVELS, LOG_LEVELS, type LogLevel } from "../output/log-events.ts";
import type { Logger } from "../output/logger.ts";
import type { Terminal } from "../output/terminal.ts";
import type { UpOption } from "./options.ts";

/** Returns what the options of `raft up` and this process say about the user's group. */
export function readBootstrapGroup(
  args: ArgumentReader<UpOption>,
  { key, peers }: Pick<NodeOptions, "key" | "peers">,
): BootstrapGroup {
  const isNamed = args.text("cluster") !== null || key.cluster !== DEFAULT_CLUSTER;
  const isIdentified = isNamed || key.auth === "key" || peers.length > 0;
  return { isIdentified, account: splitUserHost(userAtHost()).user };
}

/** The part of the terminal that shows the question. */
type Display = Pick<Terminal, "printMessage" | "stdinIsTerminal" | "stderrIsTerminal">;

/** Keeps the question on the last line of the terminal until the user says yes. */
export class BootstrapQuestion {
  readonly #terminal: Display;
  readonly #keyboard: Keyboard;
  /** The data directories about which the user has been asked, or "" if no question is open. */
  #asked = "";
  /** True if other output has followed the question. */
  #hasScrolled = false;

  constructor(terminal: Display, keyboard: Keyboard) {
    this.#terminal = terminal;
    this.#keyboard = keyboard;
  }

  /** Returns a logger after whose visible lines the question is repeated. */
  follow(log: Logger, level: LogLevel): Logger {
    return (record) => {
      log(record);
      this.#hasScrolled ||=
        LOG_LEVELS.indexOf(EVENT_LEVELS[record.event]) <= LOG_LEVELS.indexOf(level);
    };
  }

  /** Implements {@link BootstrapConsent.poll}. */
  readonly poll: BootstrapConsent["poll"] = (peers) => {
    const terminal = this.#terminal;
    if (peers.length === 0) {
      if (this.#asked !== "")
        terminal.printMessage("The nodes have changed, so that question needs no answer.");
      return this.#close("pending");
    }
    const line = terminal.stdinIsTerminal && terminal.stderrIsTerminal && this.#keyboard.readLine();
    if (line === false) return this.#close("cannot ask");
    const subject = peers.map(({ incarnation }) => incarnation).join();
    if (subject !== this.#asked) {
      // Earlier input cannot be an answer to this list.
      this.#keyboard.discard();
      terminal.printMessage("Nodes of another account may belong to another group.");
    } else if (line !== null) {
      if (isYes(line)) {
        terminal.printMessage("Confirmed. The cluster forms as soon as all of its nodes agree.");
        return this.#close("yes");
      }
      terminal.printMessage(
        "If those nodes are not your group's, press Ctrl-C, and restart all of yours with a name of their own: --cluster NAME.",
      );
    } else if (!this.#hasScrolled) return "pending";
    this.#asked = subject;
    this.#hasScrolled = false;
    terminal.printMessage(`Form a cluster with ${formatPeers(peers)}? [y/N]`);
    return "pending";
  };

  #close(answer: ConsentAnswer): ConsentAnswer {
    this.#asked = "";
    this.#keyboard.release();
    return answer;
  }
}
