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
import type { KeyString } from "../../formats/kv/keys.ts";
import { clientNameOf } from "../../service/tls/clients.ts";
import { type AccessLimits, parseLimits } from "../../service/tls/limits.ts";
import { lifetimeOf } from "../../service/tls/serials.ts";
import { CommandError, EXIT, UsageError } from "../../cli/exit-codes.ts";
import { readUserFile } from "../../cli/host/user-file.ts";
import { isForClients, MAX_CERTIFICATE_FILE_BYTES } from "./revocation-target.ts";

const EXPLICIT_ADVICE =
  "state the access with --all-keys, or with --prefix and --read-only or --read-write";
/** The access of a certificate that has no limits. */
const FULL_ACCESS: AccessLimits = { prefixes: [""], isReadOnly: false };

/** What the command line says about a new certificate. */
export interface RequestedTerms {
  readonly name: string;
  /** The prefixes, which are `[""]` for `--all-keys`, or null if no option states them. */
  readonly prefixes: readonly KeyString[] | null;
  /** True for `--read-only`, false for `--read-write` or `--all-keys` alone, and otherwise null. */
  readonly isReadOnly: boolean | null;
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
 * of that name. The lifetime defaults to the maximum, but the keys have no default.
 *
 * @throws {CommandError} If the access is in doubt, or that certificate is unusable or has expired
 *   after an unknown lifetime.
 */
export function chooseTerms(
  request: RequestedTerms,
  cluster: string,
  machine: HostEnvironment,
  nowMs: number,
): CertificateTerms {
  const { name, modelPath } = request;
  const given = modelPath === null ? null : readModel(absolutePath(machine, modelPath));
  const previous =
    given !== null && clientNameOf(given) === name ? given : readRecord(request, cluster, machine);
  const model = given ?? previous;
  const limits = chooseLimits(request, model, previous);
  const source = modelPath === null ? `the previous certificate for "${name}"` : quoted(modelPath);
  const notes: string[] = [];
  if (model !== null && accessOf(model) !== FULL_ACCESS) {
    if (request.prefixes !== null) notes.push(`The options replace all limits of ${source}.`);
    else if (request.isReadOnly === null)
      notes.push(`It has the limits of ${source}. For full access, use --all-keys.`);
    else if (!accessOf(model).prefixes.includes(""))
      notes.push(`It has the prefixes of ${source}. To drop them, add --all-keys.`);
  }
  let { lifetimeMs } = request;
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

/**
 * Returns the limits that the options state, completed by those of `model`, or null for full
 * access.
 *
 * @param previous - The latest known certificate of the same name.
 * @throws {UsageError} If the client could get more access than the user has intended.
 */
function chooseLimits(
  request: RequestedTerms,
  model: X509Certificate | null,
  previous: X509Certificate | null,
): AccessLimits | null {
  const { name, modelPath } = request;
  const copied = model === null ? null : accessOf(model);
  const prefixes = request.prefixes ?? copied?.prefixes;
  // The name may not be new, because another user or machine can have issued its certificate.
  if (prefixes === undefined)
    throw new UsageError(
      `cannot tell which keys "${name}" may use, because you have no record of that name on this machine\nTo renew a certificate, copy its limits with --like OLD.crt. For a new client, add --prefix PREFIX or --all-keys.`,
      false,
    );
  // Another name's file may start a new limited client. In any other case, it is probably a slip.
  if (modelPath !== null && model !== previous && (previous !== null || copied === FULL_ACCESS))
    throw new UsageError(
      `${quoted(modelPath)} belongs to another name than "${name}", and would ${copied === FULL_ACCESS ? "give it full access" : "replace its limits"}\nGive --like the certificate of "${name}", or ${EXPLICIT_ADVICE}.`,
      false,
    );
  const isReadOnly =
    request.isReadOnly ?? (request.prefixes === null && copied?.isReadOnly === true);
  const wasReadOnly = previous !== null && accessOf(previous).isReadOnly;
  if (wasReadOnly && !isReadOnly && request.isReadOnly === null)
    throw new UsageError(
      `the previous certificate for "${name}" is read-only, but the new one could write\nAdd --read-only to keep that limit, or --read-write to drop it.`,
      false,
    );
  return prefixes.includes("") && !isReadOnly ? null : { prefixes, isReadOnly };
}

function accessOf(certificate: X509Certificate): AccessLimits {
  return parseLimits(certificate.subjectAltName) ?? FULL_ACCESS;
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
  { name, prefixes, isReadOnly }: RequestedTerms,
  cluster: string,
  machine: HostEnvironment,
): X509Certificate | null {
  const path = recordPath(name, cluster, machine);
  if (path === null || fileIdentity(platformPath(machine).dirname(path)) === null) return null;
  try {
    // A record that cannot be read must not count as missing, because it may be read-only.
    const file = readUserFile("the previous certificate", path, MAX_CERTIFICATE_FILE_BYTES);
    const record = file === null ? null : readModel(path);
    // If the file system ignores case, the file can belong to another name.
    return record !== null && clientNameOf(record) === name ? record : null;
  } catch (error) {
    if (prefixes !== null && isReadOnly !== null) return null;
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
