/** `raft key revoke`: lists or changes the revoked certificates, and checks the servers. */

import { formatNodes } from "../../base/lists.ts";
import { capitalize, printableJson } from "../../base/text.ts";
import type { NodeId } from "../../base/types.ts";
import type { RaftClient } from "../../client/client.ts";
import { ignoreRaftError } from "../../client/errors.ts";
import { findUnconfirmedNodes, type UnconfirmedNode } from "../../client/status/revocations.ts";
import type { ClusterStatus } from "../../client/types.ts";
import { advice, labeled } from "../../diagnostics/format.ts";
import { sleep } from "../../base/os/clock.ts";
import {
  findRevocation,
  makeRoom,
  MAX_REVOCATIONS,
  type Revocation,
  type RevocationList,
} from "../../formats/revocations.ts";
import { hasCheckDigits } from "../../service/tls/serials.ts";
import type { ArgumentReader } from "../../cli/args/argument-reader.ts";
import { type CommandContext, formatRetryCommand } from "../../cli/command.ts";
import { CommandError, EXIT, type ExitCode } from "../../cli/exit-codes.ts";
import { diagnoseOpenPorts } from "../../cli/output/open-ports.ts";
import { formatCertificate } from "../../cli/output/revocations.ts";
import { findDoubt, readRevocationTarget, type RevocationTarget } from "./revocation-target.ts";
import { type CommandClient, withClient } from "../../cli/cluster/with-client.ts";
import type { KeyOption } from "./options.ts";

/** The time for which the command waits for the servers. They normally need up to 1.5 s. */
const CONFIRMATION_TIMEOUT_MS = 6_000;
const STATUS_INTERVAL_MS = 200;

/** The list, and the nodes that are and are not known to enforce it. */
interface Enforcement {
  readonly list: RevocationList;
  readonly confirmed: readonly NodeId[];
  readonly unconfirmed: readonly UnconfirmedNode[];
  /** The warnings about ports that need no certificate at all. */
  readonly openPorts: readonly string[];
}

/** Runs `raft key revoke`. Returns exit code 6 if a node has not confirmed the list. */
export async function runRevoke(
  args: ArgumentReader<KeyOption>,
  context: CommandContext,
): Promise<ExitCode> {
  const [, argument] = args.positionals;
  const isUndo = args.isEnabled("undo");
  if (isUndo && argument === undefined)
    args.problems.push("--undo needs the file or the serial number of a certificate");
  args.throwIfInvalid();
  const target = argument === undefined ? null : readRevocationTarget(argument, context.machine);
  return withClient(args, context, async (commandClient) => {
    const { client, keyPath, suggestions } = commandClient;
    if (target !== null && commandClient.target.key.node === null)
      throw new CommandError(
        `cannot change the revoked certificates, because ${keyPath} is a client key\nRun this command with the cluster key, which is the key file that the nodes use.`,
        EXIT.rejected,
      );
    let headline: string | null = null;
    if (target !== null) {
      headline = isUndo
        ? await undo(target, commandClient)
        : await revoke(target, args.isEnabled("yes"), commandClient, context);
      // Say this now, because it stays true even if the check of the servers fails.
      context.terminal.printMessage(headline);
    }
    const enforcement = await awaitEnforcement(client, context).catch((error: unknown) => {
      const failure = commandClient.explain(error, false);
      if (headline === null || !(failure instanceof CommandError)) throw error;
      const next = advice("To check them again:", suggestions.command("key revoke"));
      const message = `the change is committed, but the servers could not be checked: ${failure.message}\n${next}`;
      throw new CommandError(message, EXIT.degraded);
    });
    const { list, confirmed, unconfirmed } = enforcement;
    if (args.isEnabled("json")) {
      const revoked = list.rows.map(revocationJson);
      await context.terminal.writeOutput(`${printableJson({ revoked, confirmed, unconfirmed })}\n`);
    } else if (target === null) await context.terminal.writeOutput(formatRows(list.rows));
    context.terminal.printMessage(formatEnforcement(enforcement, commandClient));
    return unconfirmed.length === 0 ? EXIT.success : EXIT.degraded;
  });
}

/** Commits a revocation, and returns the message that says so. */
async function revoke(
  target: RevocationTarget,
  isForced: boolean,
  { client, suggestions, target: { key } }: CommandClient,
  context: CommandContext,
): Promise<string> {
  const { certificate, issuerName } = target;
  const { list } = await client.revocations();
  const listCommand = suggestions.command("key revoke");
  // The check digits identify a serial number of our own CA, which no other CA will repeat.
  const existing =
    findRevocation(list, certificate) ??
    list.rows.find(
      ({ serial }) =>
        issuerName === null && serial === certificate.serial && hasCheckDigits(serial),
    );
  if (existing !== undefined)
    throw new CommandError(
      advice(
        `${formatCertificate(existing)} was already revoked at ${formatTime(existing.timeMs)}\nNothing was changed. To check that all nodes enforce the list:`,
        listCommand,
      ),
      EXIT.rejected,
    );
  const nowMs = context.clock.wallMs();
  const doubt = isForced ? null : await findDoubt(target, key, await client.status(), nowMs);
  if (doubt !== null) {
    const next = advice(
      "Nothing was changed. To revoke it anyway:",
      formatRetryCommand(context, suggestions.cluster, "--yes"),
    );
    throw new CommandError(`${doubt}\n${next}`, EXIT.rejected);
  }
  if (makeRoom(list, nowMs) === null)
    throw new CommandError(
      advice(
        `cannot revoke more than ${MAX_REVOCATIONS} certificates\nTo make room, remove one that no port accepts anymore, such as one from before the last key rotation:`,
        listCommand,
        suggestions.command("key revoke SERIAL --undo"),
      ),
      EXIT.rejected,
    );
  await client.changeRevocations({ type: "revoke", certificate });
  const subject = formatCertificate(certificate);
  if (issuerName !== null) return `Revoked ${subject}, which is from "${issuerName}".`;
  if (hasCheckDigits(certificate.serial)) return `Revoked ${subject}.`;
  return `Revoked ${subject}, whichever CA has issued it.\nThe number could not be checked. If it is mistyped or not hexadecimal, the certificate still works.`;
}

/** Commits the removal of a certificate from the list, and returns the message that says so. */
async function undo(
  { certificate }: RevocationTarget,
  { client, suggestions }: CommandClient,
): Promise<string> {
  const { list } = await client.revocations();
  const { serial, issuer } = certificate;
  const rows = list.rows.filter(
    (row) => row.serial === serial && (issuer === null || (row.issuer ?? issuer) === issuer),
  );
  if (rows.length === 0)
    throw new CommandError(
      advice(
        `${formatCertificate(certificate)} is not revoked\nNothing was changed. To list the revoked certificates:`,
        suggestions.command("key revoke"),
      ),
      EXIT.rejected,
    );
  for (const { index } of rows) await client.changeRevocations({ type: "undo", index });
  return rows
    .map((row) => `${capitalize(formatCertificate(row))} is no longer revoked.`)
    .join("\n");
}

/** Waits a few seconds for all nodes to enforce the leader's list. */
async function awaitEnforcement(
  client: RaftClient,
  { clock, signal }: CommandContext,
): Promise<Enforcement> {
  const { list, logEnd } = await client.revocations();
  const deadlineMs = clock.monotonicMs() + CONFIRMATION_TIMEOUT_MS;
  let status: ClusterStatus = await client.status();
  for (;;) {
    const unconfirmed = findUnconfirmedNodes(status, list.version.index, logEnd);
    if (unconfirmed.length === 0 || clock.monotonicMs() >= deadlineMs) {
      const ids = new Set(status.nodes.map(({ id }) => id));
      for (const { id } of unconfirmed) ids.delete(id);
      const openPorts = diagnoseOpenPorts(status.reports).map(({ message }) =>
        labeled("warning", message),
      );
      return { list, confirmed: [...ids], unconfirmed, openPorts };
    }
    await sleep(clock, STATUS_INTERVAL_MS, signal);
    signal.throwIfAborted();
    status = (await client.status().catch(ignoreRaftError)) ?? status;
  }
}

function formatEnforcement(
  { confirmed, unconfirmed, openPorts }: Enforcement,
  { suggestions }: CommandClient,
): string {
  const lines = unconfirmed.map(({ id, reason }) => `Not confirmed by node ${id}: ${reason}.`);
  if (confirmed.length > 0)
    lines.unshift(`The list is in effect on the TLS ports of ${formatNodes(confirmed)}.`);
  if (unconfirmed.length > 0)
    lines.push(
      advice(
        "A node that is running but cut off uses its old list until it reaches the leader. Stop it if that is not acceptable. To check again:",
        suggestions.command("key revoke"),
      ),
    );
  lines.push("A standalone 'raft http' is not checked. It fetches the list twice a second.");
  return [...lines, ...openPorts].join("\n");
}

function formatRows(rows: readonly Revocation[]): string {
  if (rows.length === 0) return "No certificate is revoked.\n";
  const formatRow = ({ serial, name, timeMs, expiresMs }: Revocation): string => {
    const expiry = expiresMs === null ? "" : `  expiry ${formatTime(expiresMs)}`;
    return `${serial}  revoked ${formatTime(timeMs)}${expiry}${name === null ? "" : `  ${name}`}\n`;
  };
  return rows.map(formatRow).join("");
}

function revocationJson({ serial, name, timeMs, expiresMs }: Revocation): object {
  const expires = expiresMs === null ? null : formatTime(expiresMs);
  return { serial, name, revokedAt: formatTime(timeMs), expires };
}

function formatTime(timeMs: number): string {
  return new Date(timeMs).toISOString().replace(/\.\d+/, "");
}
