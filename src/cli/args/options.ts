/**
 * The means to declare an option, and the options that several commands share. A command declares
 * its other options itself. The parser, the help and the shell completion use these declarations.
 */

import type { ArgDef } from "citty";
import { DEFAULT_CLUSTER } from "../../base/access.ts";
import { formatDurationArgument } from "../../base/parse.ts";
import { DEFAULT_CALL_TIMEOUT_MS, DEFAULT_SEND_TIMEOUT_MS } from "../../client/timeouts.ts";
import {
  CLUSTER_VARIABLE,
  KEY_FILE_VARIABLE,
  PEERS_VARIABLE,
} from "../../client/lookup/variables.ts";

/** An option, declared as a citty argument. Values remain text until a command reads them. */
export type FlagDefinition = ArgDef & {
  readonly description: string;
  readonly alias?: string;
  /** The value of the option if it is given without one. By default, a value is required. */
  readonly impliedValue?: string;
  /** True if the option may be given several times. See `ArgumentReader.readAll`. */
  readonly isRepeatable?: boolean;
} & (
    | { readonly type: "boolean" }
    | {
        readonly type: "string";
        readonly valueHint: string;
        /**
         * The default as the help shows it, or a text that starts with "required". This is not
         * citty's `default`, which would take precedence over the environment variable.
         */
        readonly defaultText: string;
        /** The values that the shell completion offers, if there are only a few. */
        readonly valueChoices?: readonly string[];
      }
  );

/** The options of a command, by name without the dashes. */
export type FlagDefinitions = Readonly<Record<string, FlagDefinition>>;

/**
 * Declares an option that takes a value.
 *
 * @param valueHint - The placeholder for the value in the help, such as "FILE".
 * @param alias - The letter of the short form.
 */
export function valueFlag(
  valueHint: string,
  description: string,
  defaultText: string | number,
  alias?: string,
) {
  const aliasField = alias === undefined ? {} : { alias };
  const type = "string" as const;
  return { type, valueHint, description, defaultText: String(defaultText), ...aliasField };
}

/** Declares an option that takes no value. `alias` is the letter of its short form. */
export function booleanFlag(description: string, alias?: string) {
  return { type: "boolean" as const, description, ...(alias === undefined ? {} : { alias }) };
}

/**
 * The options that several commands share, in the order of `raft help --all`. A command for which a
 * description or default is not accurate overrides it with {@link customFlag}.
 */
export const FLAGS = {
  cluster: valueFlag(
    "NAME",
    "Name of the cluster",
    `the name stored in the key file; without a key file, the cluster of your running nodes on this machine, or else of your stopped ones; if there is none, "${DEFAULT_CLUSTER}"`,
  ),
  "key-file": valueFlag(
    "FILE",
    "File that contains the cluster key. If there is no key file, raft uses no authentication",
    "the first file named raft.key in /etc/raft/CLUSTER, the executable's directory, or ~/.config/raft on Linux",
  ),
  peers: valueFlag(
    "HOST,...",
    "Nodes to contact directly if multicast discovery cannot reach them, each as HOST, HOST:PORT or ID=HOST:PORT. Write an IPv6 address as [2001:db8::7]:7401",
    "none",
  ),
  timeout: valueFlag(
    "TIME",
    "Time to wait for the cluster to respond",
    formatDurationArgument(DEFAULT_CALL_TIMEOUT_MS),
  ),
  "data-dir": valueFlag(
    "DIR",
    "Data directory of the node",
    "~/.local/state/raft/CLUSTER/ID on Linux",
  ),
  verbose: booleanFlag("Print a stack trace after an internal error", "v"),
  json: booleanFlag("Print the result, or the error, as one JSON object"),
  yes: booleanFlag("Do not ask for confirmation"),
  "log-level": valueFlag("LEVEL", "Minimum level to log: error, warn, info or debug", "info"),
  "log-format": valueFlag("FORMAT", "Log format: text, or json for one object per line", "text"),
  "http-token-file": valueFlag(
    "FILE",
    "File with a bearer token that HTTP clients must send to access the log. Without a token, only this machine can access the log over HTTP",
    "none",
  ),
  "http-tls": booleanFlag(
    "Serve the HTTP API with mutual TLS. A client certificate then gives access to the log from any machine",
  ),
  "http-kv": booleanFlag(
    "Also serve the key-value store over HTTP, at /kv. Every HTTP client that can access the log can then read and write all keys",
  ),
  "etcd-advertise": valueFlag(
    "URL,...",
    "URL by which etcd clients reach this server, such as https://etcd1:2379. It appears in the member list and in the server's certificate",
    "the addresses on which the server listens",
  ),
  "etcd-insecure": booleanFlag(
    "Serve etcd clients on the network without TLS, so that anyone can read and write all keys",
  ),
  "tls-cert": valueFlag(
    "FILE",
    "Your own server certificate in PEM format. It needs --tls-key, --tls-ca and a cluster key. The three files are reloaded when they change",
    "a certificate issued from the cluster key",
  ),
  "tls-key": valueFlag("FILE", "Private key of --tls-cert", "none"),
  "tls-ca": valueFlag(
    "FILE",
    "Certificates of the CAs whose clients get access",
    "the CA of the cluster key",
  ),
  "proxy-origin": valueFlag(
    "ORIGIN",
    "Origin of a reverse proxy on this machine that may serve the page, such as https://lab.example. The page still needs its token",
    "none",
  ),
  quiet: booleanFlag("Print only errors", "q"),
  "ignore-clock": booleanFlag(
    "Continue even if this machine's clock seems wrong. Revisions and fencing tokens may then repeat",
  ),
} as const satisfies FlagDefinitions;

/** Returns the definitions of the named options from {@link FLAGS}, for a command's `args`. */
export function pickFlags<Name extends keyof typeof FLAGS>(
  ...names: readonly Name[]
): Readonly<Record<Name, FlagDefinition>> {
  const entries = names.map((name) => [name, FLAGS[name]]);
  return Object.fromEntries(entries) as Record<Name, FlagDefinition>;
}

/** The --timeout option of commands that append entries. Its default outlasts a leader election. */
export const SEND_TIMEOUT_FLAG = valueFlag(
  "TIME",
  "Time to wait for the cluster to respond to each request",
  formatDurationArgument(DEFAULT_SEND_TIMEOUT_MS),
);

/**
 * Returns a copy of an option from {@link FLAGS} with a command's own description and default text.
 */
export function customFlag(
  name: keyof typeof FLAGS,
  description: string,
  defaultText?: string,
): FlagDefinition {
  return { ...FLAGS[name], description, ...(defaultText !== undefined && { defaultText }) };
}

/** The environment variables that supply an option to every command that has it, by option. */
export const FLAG_VARIABLES: Readonly<Record<string, string>> = {
  cluster: CLUSTER_VARIABLE,
  "key-file": KEY_FILE_VARIABLE,
  peers: PEERS_VARIABLE,
  timeout: "RAFT_TIMEOUT",
  "data-dir": "RAFT_DATA_DIR",
  "log-level": "RAFT_LOG_LEVEL",
  "log-format": "RAFT_LOG_FORMAT",
};
