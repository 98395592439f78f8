/** Starts the TLS of the etcd port and the HTTP port, and writes its events to the log. */

import { hostname } from "node:os";
import { formatAddress } from "../../base/hosts.ts";
import { printable } from "../../base/text.ts";
import { advice } from "../../diagnostics/format.ts";
import { localHosts } from "../../base/os/host.ts";
import type { ClusterKey } from "../../network/transport/key.ts";
import { certificateHosts } from "../../service/endpoint.ts";
import type { CredentialSource } from "../../service/tls/credentials.ts";
import { fileCredentials } from "../../service/tls/files.ts";
import { issuedCredentials } from "../../service/tls/issued.ts";
import type { RevocationSource } from "../../service/tls/revocation-filter.ts";
import type { TlsEvent, TlsTerminator } from "../../service/tls/terminator.ts";
import type { ClusterTarget } from "../cluster/target.ts";
import type { CommandContext } from "../command.ts";
import type { Logger, LogMessage } from "../output/logger.ts";
import { formatRevocationEvent } from "../output/revocations.ts";
import { checkCredentials, type PortSettings } from "./port-options.ts";
import { isChildService } from "./service-command.ts";

/** The maximum number of CAs that a log message names. */
const MAX_LISTED_AUTHORITIES = 4;

/** The optional settings of {@link startTls}. */
interface TlsOptions {
  readonly prefersHttp2?: boolean;
  /** Returns the part of the key from which the port accepts certificates. */
  readonly restrictKey?: (key: ClusterKey) => Promise<ClusterKey>;
}

/**
 * Loads the certificates of a port and keeps them up to date. Resolves with null if the port never
 * uses TLS.
 *
 * @throws {CommandError} If a standalone service has no credentials. A service of `raft up` reports
 *   the problem and keeps running, because its node may still need it.
 */
export async function startTls(
  port: PortSettings,
  target: ClusterTarget,
  log: Logger,
  context: CommandContext,
  revocations: RevocationSource,
  options: TlsOptions = {},
): Promise<TlsTerminator | null> {
  const isAlwaysInsecure = port.security === "insecure" && target.keyPath !== null;
  if (port.security === "plain" || isAlwaysInsecure) return null;
  if (!isChildService(context)) checkCredentials(port, target);
  // Import lazily, so that a service without TLS does not load node:tls.
  const { TlsTerminator } = await import("../../service/tls/terminator.ts");
  const source = chooseSource(port, target, log, options);
  const onEvent = (event: TlsEvent): void => log(formatEvent(event, port, target));
  return TlsTerminator.start(source, context.clock, onEvent, revocations, options);
}

/** Returns the warning that a port which was open to everyone now requires certificates. */
export function tlsRequiredWarning({
  suggestions,
}: Pick<ClusterTarget, "suggestions">): LogMessage {
  const message = withCertificateAdvice(
    "--etcd-insecure no longer applies, because the cluster now has a cluster key\nRemove that option, because it can open the port again at the next start.\nThe etcd port requires mutual TLS.",
    suggestions,
  );
  return { event: "tls.required", message };
}

function withCertificateAdvice(text: string, suggestions: ClusterTarget["suggestions"]): string {
  return advice(
    `${text}\nTo create the files for a client (for full access, replace --prefix with --all-keys):`,
    suggestions.command("key cert NAME --prefix PREFIX"),
  );
}

function chooseSource(
  port: PortSettings,
  target: ClusterTarget,
  log: Logger,
  { restrictKey }: TlsOptions,
): CredentialSource {
  if (port.files !== null) return fileCredentials(port.files);
  let { key } = target;
  const currentKey = () => (key = target.reloadKey() ?? key);
  const currentHosts = () => certificateHosts(port, hostname(), localHosts("both"));
  const issued = issuedCredentials(() => restrictKey?.(currentKey()) ?? currentKey(), currentHosts);
  let isInsecure = port.security === "insecure";
  return async () => {
    // End --etcd-insecure once the cluster has a key. This service starts to use that key, so its
    // unauthenticated port would give access to clients that do not have the key.
    if (isInsecure && currentKey().auth === "key") {
      isInsecure = false;
      log(tlsRequiredWarning(target));
    }
    return isInsecure ? null : await issued();
  };
}

function formatEvent(event: TlsEvent, port: PortSettings, target: ClusterTarget): LogMessage {
  const title = port.name === "etcd" ? "the etcd port" : "the HTTP port";
  const address = formatAddress(port);
  const withAdvice = (text: string): string =>
    port.files === null
      ? withCertificateAdvice(text, target.suggestions)
      : `${text}\nA client needs a certificate from a CA in ${port.files.ca}.`;
  switch (event.type) {
    case "loaded": {
      const { certificate, authorities, closedConnections } = event;
      const expires = certificate.validToDate.toISOString();
      const hosts = certificate.subjectAltName?.replace(/DNS:|IP Address:/g, "") ?? "no host name";
      const names = authorities.map(({ subject }) => `"${subject}"`.replaceAll("\n", ", "));
      if (names.length > MAX_LISTED_AUTHORITIES)
        names.splice(MAX_LISTED_AUTHORITIES, Infinity, "others");
      const until = port.files === null ? "" : ` until ${expires.slice(0, 10)}`;
      const lines = [
        `${title} requires a client certificate from ${names.join(" or ")}`,
        `Its own certificate is valid${until} for ${hosts}.`,
      ];
      if (closedConnections > 0)
        lines.push(`Connections closed because they are no longer trusted: ${closedConnections}.`);
      const message = withAdvice(lines.map(printable).join("\n"));
      return { event: "tls.loaded", message, fields: { address, expires, closedConnections } };
    }
    case "revocation":
      return formatRevocationEvent(event, title, address);
    case "load failed": {
      const effect = event.isServing ? "keeps its previous certificates" : "serves no new clients";
      const message = `${event.message}\nUntil this is corrected, ${title} ${effect}. No restart is needed.`;
      return { event: "tls.load_failed", message, fields: { address } };
    }
    case "client expiring": {
      const { type: _type, message: text, ...fields } = event;
      const message =
        port.files === null
          ? advice(
              `${text}\nRenew it with the same limits, and add --lifetime if it is from raft 3.0.0:`,
              target.suggestions.command("key cert NAME --like OLD.crt --out DIR"),
            )
          : withAdvice(text);
      return { event: "tls.client_expiring", message, fields: { address, ...fields } };
    }
    case "call": {
      const { type: _type, outcome, message, ...fields } = event;
      const name = outcome === "refused" ? "tls.call_denied" : "tls.destructive_call";
      return { event: name, message, fields: { address, ...fields } };
    }
    case "rejected": {
      const { reason, client, count } = event;
      const text = `${title} ${event.message}`;
      const needsCertificate = ["missing", "expired", "foreign", "purpose"].includes(reason);
      const message = needsCertificate ? withAdvice(text) : text;
      return { event: "tls.rejected", message, fields: { address, client, reason, count } };
    }
  }
}
