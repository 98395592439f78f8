/**
 * Chooses the limits and the lifetime of a new client certificate, so that a renewal keeps them.
 * The issuing machine keeps a copy of the latest certificate for each cluster and name, without
 * its private key.
 */

import type { X509Certificate } from "node:crypto";
import { CLIENT_CERTIFICATE_LIFETIME_MS } from "../../base/limits.ts";
import { messageOf, quoted } from "../../base/text.ts";
import {
  absolutePath,
  findStateDirectory,
  type HostEnvironment,
  platformPath,
} from "../../client/lookup/paths.ts";
import { fileIdentity, makeDirectory, writeFileAtomically } from "../../base/os/file-system.ts";
import { decodePem, parseCertificates } from "../../service/tls/files.ts";
import { type AccessLimits, parseLimits } from "../../service/tls/limits.ts";
import { lifetimeOf } from "../../service/tls/serials.ts";
import { CommandError, EXIT, UsageError } from "../../cli/exit-codes.ts";
import { readUserFile } from "../../cli/host/user-file.ts";
import { isForClients, MAX_CERTIFICATE_FILE_BYTES } from "./revocation-target.ts";

const EXPLICIT_ADVICE = "state the keys with --prefix or --all-keys";

/** What the command line says about a new certificate. */
export interface RequestedTerms {
  readonly name: string;
  /** The limits, null for full access, or undefined if no option states them. */
  readonly limits: AccessLimits | null | undefined;
  /**
   * True if `--read-only` is the only option that states a limit. The certificate then keeps the
   * previous prefixes, so that it gains no keys.
   */
  readonly keepsPrefixes: boolean;
  readonly lifetimeMs: number | null;
  /** The file of `--like`. */
  readonly modelPath: string | null;
}

/** The limits and the validity of a new certificate. */
export interface CertificateTerms {
  /** Null for full access. */
  readonly limits: AccessLimits | null;
  readonly expiresMs: number;
  /** Null if the expiry is copied from a certificate that does not reveal its lifetime. */
  readonly lifetimeMs: number | null;
  /** The sentences that tell the user what was copied, and from where. */
  readonly notes: readonly string[];
}

/**
 * Takes what the options leave open from the file of `--like`, or else from the latest certificate
 * of that name. The default is full access for the maximum lifetime.
 *
 * @throws {CommandError} If that certificate is unusable, or has expired after an unknown lifetime.
 */
export function chooseTerms(
  request: RequestedTerms,
  cluster: string,
  machine: HostEnvironment,
  nowMs: number,
): CertificateTerms {
  const { name, modelPath } = request;
  const model =
    modelPath === null
      ? readRecord(request, cluster, machine)
      : readModel(absolutePath(machine, modelPath));
  const source = modelPath === null ? `the previous certificate for "${name}"` : quoted(modelPath);
  const notes: string[] = [];
  let { limits, lifetimeMs } = request;
  const previous = model === null ? null : parseLimits(model.subjectAltName);
  if (previous === null) limits ??= null;
  else if (limits === undefined) {
    limits = previous;
    notes.push(`It has the limits of ${source}. For full access, use --all-keys.`);
  } else if (request.keepsPrefixes) {
    limits = { ...previous, isReadOnly: true };
    if (!previous.prefixes.includes(""))
      notes.push(`It has the prefixes of ${source}. To drop them, add --all-keys.`);
  } else notes.push(`The options replace all limits of ${source}.`);
  if (lifetimeMs === null && model !== null) {
    lifetimeMs = lifetimeOf(model);
    if (lifetimeMs === null) {
      const expiresMs = Math.min(
        model.validToDate.getTime(),
        nowMs + CLIENT_CERTIFICATE_LIFETIME_MS,
      );
      if (expiresMs <= nowMs)
        throw new UsageError(
          `cannot copy the lifetime of ${source}, because that has expired and does not state when it was issued\nRepeat the command with --lifetime, such as --lifetime 1y.`,
          false,
        );
      notes.push(
        `It expires together with ${source}, which does not state its lifetime. For a later date, use --lifetime.`,
      );
      return { limits, expiresMs, lifetimeMs, notes };
    }
    if (lifetimeMs < CLIENT_CERTIFICATE_LIFETIME_MS)
      notes.push(`It has the lifetime of ${source}. To change that, use --lifetime.`);
  }
  lifetimeMs = Math.min(lifetimeMs ?? Infinity, CLIENT_CERTIFICATE_LIFETIME_MS);
  return { limits, expiresMs: nowMs + lifetimeMs, lifetimeMs, notes };
}

/** Keeps a copy of a new certificate for the next renewal. Returns the reason if that fails. */
export function recordCertificate(
  pem: string,
  name: string,
  cluster: string,
  machine: HostEnvironment,
): string | null {
  const path = recordPath(name, cluster, machine);
  if (path === null) return "this user has no home directory";
  try {
    makeDirectory(platformPath(machine).dirname(path));
    writeFileAtomically(path, Buffer.from(pem));
    return null;
  } catch (error) {
    // The further lines are advice, which would not fit into the sentence that quotes the reason.
    return messageOf(error).split("\n")[0]!;
  }
}

/** Returns the path of a copy. It has no directory per cluster, which would look like node data. */
function recordPath(name: string, cluster: string, machine: HostEnvironment): string | null {
  const state = findStateDirectory(machine);
  if (state === null) return null;
  return platformPath(machine).join(state, ".certificates", `${cluster}+${name}.crt`);
}

function readRecord(
  { name, limits, keepsPrefixes }: RequestedTerms,
  cluster: string,
  machine: HostEnvironment,
): X509Certificate | null {
  const path = recordPath(name, cluster, machine);
  if (path === null || fileIdentity(platformPath(machine).dirname(path)) === null) return null;
  try {
    // A record that cannot be read must not count as missing, which would grant full access.
    const file = readUserFile("the previous certificate", path, MAX_CERTIFICATE_FILE_BYTES);
    return file === null ? null : readModel(path);
  } catch (error) {
    if (limits !== undefined && !keepsPrefixes) return null;
    throw error;
  }
}

/** Reads a client's certificate. Any other has no limits, and would thus grant full access. */
function readModel(path: string): X509Certificate {
  const refuse = (defect: string): CommandError =>
    new CommandError(
      `cannot copy the limits of ${path}, because ${defect}\nGive --like the client's certificate, such as app.crt, or ${EXPLICIT_ADVICE}.`,
      EXIT.usage,
    );
  const file = readUserFile("the previous certificate", path, MAX_CERTIFICATE_FILE_BYTES);
  if (file === null) throw refuse("it does not exist");
  let certificate: X509Certificate;
  try {
    [certificate] = parseCertificates(decodePem(file.bytes));
  } catch {
    throw refuse("it contains no certificate in PEM format");
  }
  if (certificate.ca) throw refuse("it is the certificate of a CA");
  if (!isForClients(certificate)) throw refuse("it is not a client's certificate");
  if (parseLimits(certificate.subjectAltName)?.prefixes.length === 0)
    throw refuse("they are invalid");
  return certificate;
}
