/** The steps that `raft http`, `raft kv serve` and `raft ui` share before they start a service. */

import { checkParentBuild } from "../../base/os/same-build.ts";
import { PARENT_VARIABLE, type ParentInfo, ParentLink } from "../../service/child.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import {
  dropLinesIfBlocked,
  type Logger,
  openLogger,
  readLogSettings,
  type LogOption,
} from "../output/logger.ts";

/** The surroundings of a service's process. */
export interface ServiceEnvironment {
  /** The connection to `raft up`, or null if the user has started the command. */
  readonly parent: ParentLink | null;
  /** The context with which to open clients. It has the parent's cluster key. */
  readonly context: CommandContext;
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
 * @throws {CommandError} If the parent is another build (exit code 8), or is already stopping (0).
 */
export async function prepareService(
  args: ArgumentReader<LogOption>,
  context: CommandContext,
): Promise<ServiceEnvironment> {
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
  if (parent === null) return { parent, context, openLog };
  const parentKey = await parent.followKey();
  if (parentKey === null) throw new CommandError("", EXIT.success);
  return { parent, context: { ...context, parentKey }, openLog };
}

/**
 * Checks that this child process of `raft up` is the same build as its parent.
 *
 * @throws {CommandError} If it is not (exit code 8).
 */
export function requireSameBuild({ version, machine }: CommandContext): void {
  const mismatch = checkParentBuild(version, machine.environment, "'raft up'");
  if (mismatch !== null) throw new CommandError(mismatch, EXIT.rejected);
}

function connectToParent(context: CommandContext): ParentLink | null {
  const info = context.machine.environment[PARENT_VARIABLE];
  if (info === undefined) return null;
  requireSameBuild(context);
  return new ParentLink(JSON.parse(info) as ParentInfo, context.clock);
}
