/** Reads the options that say how the etcd port and the HTTP port are reached and protected. */

import { type Address, formatAddress, isLoopback } from "../../base/hosts.ts";
import { formatMissingKeyAdvice } from "../../diagnostics/command-suggestions.ts";
import { advice } from "../../diagnostics/format.ts";
import { absolutePath } from "../../client/lookup/paths.ts";
import type { ServiceEndpoint } from "../../service/endpoint.ts";
import { authoritySecrets, CredentialsError } from "../../service/tls/credentials.ts";
import { type CredentialPaths, fileCredentials } from "../../service/tls/files.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { parseAdvertisedUrls, parseEtcdAddress } from "../args/values.ts";
import type { ClusterTarget } from "../cluster/target.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";

/** The options that name an operator's own certificate files. */
export const TLS_FILE_FLAGS = ["tls-cert", "tls-key", "tls-ca"] as const;

/** The names of the options that {@link readPorts} reads. */
type PortOption =
  | "etcd-advertise"
  | "etcd-insecure"
  | "http"
  | "http-tls"
  | (typeof TLS_FILE_FLAGS)[number];

/** One TCP port of a service. */
export interface PortSettings extends ServiceEndpoint {
  /** The option of `raft up` that opens the port. */
  readonly name: "etcd" | "http";
  /** "tls" for mutual TLS, "insecure" for `--etcd-insecure`, or else "plain". */
  readonly security: "tls" | "insecure" | "plain";
  /** The operator's files. Null if the server issues its own certificate, or needs none. */
  readonly files: CredentialPaths | null;
}

/** The ports of one command. A port that is not open is null. */
export type Ports = Readonly<Record<PortSettings["name"], PortSettings | null>>;

/** Reads the options of the ports at the given addresses, and adds any mistakes to `args`. */
export function readPorts(
  args: ArgumentReader<PortOption>,
  { etcd, http }: Readonly<Record<PortSettings["name"], Address | null>>,
  { machine }: CommandContext,
): Ports {
  const isOnNetwork = etcd !== null && !isLoopback(etcd.host);
  const isInsecure = args.isEnabled("etcd-insecure");
  const hasHttpTls = args.isEnabled("http-tls");
  const advertised = args.read("etcd-advertise", parseAdvertisedUrls, []);
  const [cert, key, ca] = TLS_FILE_FLAGS.map((name) => {
    const path = args.text(name);
    return path === null ? null : absolutePath(machine, path);
  });
  const files = cert && key && ca ? { cert, key, ca } : null;
  const { problems } = args;
  if (files === null && (cert ?? key ?? ca) !== null)
    problems.push("--tls-cert, --tls-key and --tls-ca must be given together");
  if (files !== null && !hasHttpTls && (!isOnNetwork || isInsecure))
    problems.push(
      "--tls-cert has no effect, because no port uses TLS\nThe etcd port uses TLS if it has a network address, such as 0.0.0.0:2379, and no --etcd-insecure. The HTTP port needs --http-tls.",
    );
  if (hasHttpTls && http === null && !args.isSpecified("http"))
    problems.push("--http-tls has no effect without --http");
  const needsNetwork =
    "has no effect unless the etcd port has a network address, such as 0.0.0.0:2379";
  if (advertised.length > 0 && !isOnNetwork) problems.push(`--etcd-advertise ${needsNetwork}`);
  if (isInsecure && !isOnNetwork) problems.push(`--etcd-insecure ${needsNetwork}`);
  if (etcd !== null && etcd.port === http?.port)
    problems.push(`--http and --etcd cannot both use port ${etcd.port}`);
  const tls = { security: "tls", files } as const;
  const plain = { security: "plain", files: null } as const;
  const onNetwork = isInsecure ? ({ security: "insecure", files: null } as const) : tls;
  return {
    etcd: etcd && { name: "etcd", ...etcd, advertised, ...(isOnNetwork ? onNetwork : plain) },
    http: http && { name: "http", ...http, advertised: [], ...(hasHttpTls ? tls : plain) },
  };
}

/** Reports whether the options of `raft up` open the etcd port to other machines. */
function hasEtcdOnNetwork(args: ArgumentReader<"etcd">): boolean {
  const address = parseEtcdAddress(args.text("etcd") ?? "");
  return address.ok && !isLoopback(address.value.host);
}

/** Reports whether the options of `raft up` open any port with TLS. */
export function usesTls(args: ArgumentReader<"etcd" | "etcd-insecure" | "http-tls">): boolean {
  return args.isEnabled("http-tls") || (hasEtcdOnNetwork(args) && !args.isEnabled("etcd-insecure"));
}

/**
 * Checks that a port with TLS has valid files, or a key from which to issue a certificate. The
 * cluster needs a key in both cases, because clients could otherwise bypass the port.
 *
 * @throws {CommandError} If the key or the files are missing or unusable (exit code 2).
 */
export function checkCredentials(
  port: PortSettings,
  { key, suggestions }: Pick<ClusterTarget, "key" | "suggestions">,
): void {
  if (port.security !== "tls") return;
  // A rotation to a first key passes, because a running cluster has no other way to gain a key.
  if (port.files !== null && key.auth === "none" && key.previous === null)
    throw new CommandError(explainKeylessTls(suggestions), EXIT.usage);
  try {
    if (port.files !== null) return void fileCredentials(port.files)();
  } catch (error) {
    throw error instanceof CredentialsError ? new CommandError(error.message, EXIT.usage) : error;
  }
  if (authoritySecrets(key).length > 0) return;
  const failure = `cannot serve ${formatAddress(port)} with mutual TLS`;
  const lines = [
    key.node === null
      ? `${failure}, because ${suggestions.keyFile} is a client key\nOnly the key file of the nodes can issue certificates. Give it with --key-file FILE.\nTo use your own certificates, add --tls-cert FILE --tls-key FILE --tls-ca FILE.`
      : `${failure}, because this machine has no cluster key from which to issue certificates\n${formatMissingKeyAdvice(suggestions)}`,
  ];
  if (port.name === "etcd")
    lines.push("To let anyone on the network read and write all keys, add --etcd-insecure.");
  throw new CommandError(lines.join("\n"), EXIT.usage);
}

function explainKeylessTls(suggestions: ClusterTarget["suggestions"]): string {
  return [
    "cannot use --tls-cert without a cluster key, because the port would demand certificates while users without one could reach the data with raft's own commands",
    "If the other nodes have a cluster key, copy their raft.key to this machine, or add --key-file FILE.",
    advice("If the cluster is new, create a cluster key:", suggestions.command("key new")),
    advice(
      `If it already runs without one, follow 'raft help security rotate-the-cluster-key', which needs no downtime and starts with:`,
      suggestions.command("key rotate"),
    ),
  ].join("\n");
}

/** Returns the arguments with which `raft kv serve` or `raft http` opens a port. */
export function formatPortArguments(port: PortSettings): readonly string[] {
  const { name, security, advertised, files } = port;
  return [
    formatAddress(port),
    ...(advertised.length > 0 ? [`--etcd-advertise=${advertised.join(",")}`] : []),
    ...(security === "insecure" ? ["--etcd-insecure"] : []),
    ...(security === "tls" && name === "http" ? ["--http-tls"] : []),
    ...Object.entries(files ?? {}).map(([part, path]) => `--tls-${part}=${path}`),
  ];
}
