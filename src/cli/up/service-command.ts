/** The steps that `raft http`, `raft etcd` and `raft ui` share before they start their service. */

import { PARENT_VARIABLE, type ParentInfo, ParentLink } from "../../service/child.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import type { CommandContext } from "../command.ts";
import { dropLinesIfBlocked, type Logger, openLogger, readLogSettings } from "../output/logger.ts";

/** The surroundings of a service's process. */
export interface ServiceEnvironment {
  /** The connection to `raft up`, or null if the user has started the command. */
  readonly parent: ParentLink | null;
  /** Opens the service's log, once the name of its cluster is known. */
  readonly openLog: (cluster: string | null) => Logger;
}

/** Reports whether `raft up` has started this process as one of its services. */
export function isChildService({ machine }: CommandContext): boolean {
  return machine.environment[PARENT_VARIABLE] !== undefined;
}

/**
 * Reads the log options, and connects to the parent process if there is one.
 *
 * @throws {CommandError} If the parent is another build (exit code 8).
 */
export function prepareService(args: ArgumentReader, context: CommandContext): ServiceEnvironment {
  const logging = readLogSettings(args);
  // Open the JSON logger early, so that a startup error is also logged as JSON.
  if (logging.format === "json") openLogger({ ...logging, node: null, cluster: null }, context);
  const parent = connectToParent(context);
  const openLog = (cluster: string | null): Logger => {
    const options = { ...logging, node: parent?.nodeId ?? null, cluster };
    // Under `raft up`, the output cannot block, because the parent process always reads it.
    if (parent === null) dropLinesIfBlocked(options, context);
    return openLogger(options, context);
  };
  return { parent, openLog };
}

function connectToParent({ machine, clock }: CommandContext): ParentLink | null {
  const info = machine.environment[PARENT_VARIABLE];
  if (info === undefined) return null;
  return new ParentLink(JSON.parse(info) as ParentInfo, clock);
}
