/** Implements `raft kv put`. */

import { quoted } from "../../base/text.ts";
import { parseTtlSeconds } from "../../formats/kv/ttl.ts";
import { inheritedFence } from "../../cli/cluster/inherited-cluster.ts";
import type { CommandClient } from "../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../cli/command.ts";
import type { ExitCode } from "../../cli/exit-codes.ts";
import { explainConditionError, writeRemedies } from "./failures.ts";
import { print, readValue } from "./io.ts";
import { type KeepArguments, keepKey } from "./keep.ts";
import {
  checkExclusive,
  type Condition,
  CONDITION_FLAGS,
  literalsOf,
  readCondition,
  readFormat,
} from "./request.ts";
import { type KvSubcommand, withStore } from "./subcommand.ts";

/** The validated command line of `raft kv put`. */
interface PutArguments extends KeepArguments {
  readonly condition: Condition;
}

/** The declaration of `raft kv put`. */
export const putSubcommand: KvSubcommand<PutArguments> = {
  usage: "put KEY VALUE",
  summary: "Store a value",
  notes: [
    "`kv put KEY VALUE` stores a value. If VALUE is -, it stores the exact bytes of standard input, which must not be empty. A put without --ttl makes an expiring key permanent.",
    "With --keep, put renews the key three times per TTL, without a new revision, and writes it again if it is gone or differs. It waits through outages. When it is stopped, it deletes the key, unless another program has written it since the last renewal.",
  ],
  options: ["ttl", "keep", ...CONDITION_FLAGS],
  hints: {
    extraArgument: "Put quotes around a value that contains spaces.",
    revision: "To make the put conditional, use --if-revision.",
  },
  parse(args, argv) {
    const [, key = "", value = ""] = args.positionals;
    checkExclusive(args, ...CONDITION_FLAGS);
    checkExclusive(args, "keep", ...CONDITION_FLAGS);
    if (args.isEnabled("keep") && !args.isSpecified("ttl"))
      args.problems.push(
        "--keep needs --ttl, such as --ttl 10s\nThe key expires after that time if this command is killed.",
      );
    return {
      key,
      value: value === "-" && literalsOf(argv).length === 0 ? null : value,
      condition: readCondition(args),
      ttlSeconds: args.read("ttl", parseTtlSeconds, null),
      format: readFormat(args),
    };
  },
  run(request, args, context) {
    if (args.isEnabled("keep")) return keepKey(request, args, context);
    const remedies = writeRemedies.bind(null, { key: request.key, isPrefix: false });
    const options = { remedies, reportsLongWait: request.value !== null };
    return withStore(args, context, options, (opened) => putKey(request, opened, context));
  },
};

/** Stores a value, if the request's condition holds and any enclosing lock is held. */
async function putKey(
  request: PutArguments,
  { client, cluster }: CommandClient,
  context: CommandContext,
): Promise<ExitCode> {
  const lock = inheritedFence(cluster, context.machine.environment);
  const { key, condition, ttlSeconds } = request;
  const value = request.value ?? (await readValue(context));
  const ttlMs = ttlSeconds === null ? undefined : ttlSeconds * 1_000;
  const options = { ...condition, ttlMs, lock, signal: context.signal };
  const { revision, lease = null } = await client.kv
    .put(key, value, options)
    .catch((error: unknown) => {
      throw explainConditionError(error, key);
    });
  const expiry = ttlSeconds === null ? "" : ` It expires in ${ttlSeconds} s.`;
  const text = `Stored ${quoted(key)} at revision ${revision}.${expiry}`;
  return print(request.format, text, { key, revision, lease }, context);
}
