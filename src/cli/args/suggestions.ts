/**
 * "Did you mean" for commands, subcommands, options and help topics. It covers typos, and the names
 * that users of etcdctl, Consul, Docker, Kafka and systemd try first. None of these is an alias:
 * the command still fails with exit code 2. Performs no I/O.
 */

import { formatList } from "../../base/lists.ts";
import { nearestWord } from "../../base/nearest-word.ts";
import type { CommandSyntax } from "./syntax.ts";

/** A table that maps each suggestion to the user inputs, separated by commas, that trigger it. */
type Guesses = Readonly<Record<string, string>>;

/**
 * Suggested command lines, each with the wrong inputs that trigger it. An input is a command name,
 * or a command name with one argument. An input with an argument takes precedence.
 */
export const COMMAND_GUESSES: Guesses = {
  "up --id N": "start, run, serve, server, agent, daemon, node, init, bootstrap, create, join",
  "up --local 3": "demo, dev, local, init",
  "up --id N --etcd": "etcd",
  "up --id N --print-systemd-unit": "install, enable, service, systemd, unit",
  "send ENTRY": "put, append, write, set, add, push, publish, pub, produce, post",
  log: "get, read, cat, logs, dump, show, range, entries",
  "kv put KEY VALUE": "put, set, kv set, kv write, kv add, kv create, kv update",
  "kv get KEY": "get, kv read, kv show, kv cat",
  "kv list": "keys, kv ls, kv keys, kv range",
  "kv delete KEY": "del, kv del, kv rm, kv remove",
  "kv watch KEY": "watch, kv follow",
  "kv quota": "quota, up --quota, up --quota-backend-bytes",
  "kv defrag": "defrag, defragment, kv defragment",
  "log --follow": "tail, follow, watch, subscribe, sub",
  status: "ps, ls, list, info, state, stats, top, monitor, endpoint, alarm, describe, cluster",
  "status --check": "health, healthcheck, ping, check, is-active, endpoint health",
  stop: "down, kill, shutdown, halt, quit, exit, terminate",
  "stop --kill": "kill",
  "members list": "member, member list, nodes, peers, list-peers, operator, ls, list, members ls",
  "members add ID": "join, add, add-peer, member add, members join, members create",
  "members remove ID":
    "leave, force-leave, remove, rm, remove-peer, member remove, members rm, members delete, members del, members leave",
  "members promote ID": "promote, member promote",
  "members replace ID": "replace, member update, members update",
  "transfer-leader":
    "transfer, move-leader, step-down, stepdown, failover, switchover, transfer-leadership",
  clusters: "discover, scan, cluster",
  "key new": "keygen, auth, keyring, key generate, key create, key gen, key init",
  "key rotate": "rotate, keyring, key add, key change, key renew",
  "key show": "key list, key get, key info",
  "key cert NAME": "cert, certs, certificate, certificates, tls, key certificate, key tls",
  "key cert NAME --prefix PREFIX": "user, users, role, roles",
  "key revoke FILE": "revoke, crl",
  retention: "keep, retain, compact, compaction",
  "trim --before INDEX":
    "retention --from, retention --before, compact, compaction, truncate, prune, purge, delete, del, delete-records",
  "backup DIR": "snapshot, snapshot save, save, export",
  "restore DIR --id N": "snapshot, snapshot restore, import, load",
  "kv import FILE": "snapshot restore, import, load, migrate",
  "verify DIR": "snapshot status, snapshot inspect",
  verify: "check, fsck, scrub, validate, repair",
  recover: "force-new-cluster, up --force-new-cluster",
  "wipe ID": "reset, clean, clear, destroy, erase, rm",
  "lock NAME -- COMMAND": "locks, lease, elect, mutex, flock, exec, run",
  ui: "dashboard, web, gui, console, visualize, iu",
  "simulate --scenario NAME --ui": "ui --scenario",
  "http PORT": "gateway, proxy, api, serve",
  bench: "benchmark, perf, check perf",
  "help state-machines":
    "state-machine, state-machines, statemachine, statemachines, fsm, replicate",
  "help metrics": "prometheus",
  "help etcd": "etcd, etcdctl, kubernetes, k8s, patroni",
  "help security": "tls, certificates",
  help: "man, manual, docs, usage",
};

/**
 * Suggested options, each with the wrong option names that trigger it. An option is suggested only
 * if the current command has it.
 */
export const OPTION_GUESSES: Guesses = {
  "election-timeout": "election",
  "heartbeat-interval": "heartbeat",
  "print-systemd-unit": "unit, systemd, service",
  "discard-corrupt": "damaged, corrupt",
  "entry-size": "size, val-size, record-size",
  before: "from, to, index",
  id: "name, node, node-id",
  local: "dev",
  size: "bootstrap-expect, nodes, replicas",
  voters: "initial-cluster",
  peers:
    "endpoints, endpoint, join, retry-join, bootstrap-server, initial-cluster, server, host, hostname, ip, address, addr",
  listen: "bind, listen-peer-urls",
  "data-dir": "dir, data",
  "key-file": "key",
  detach: "daemon, background",
  learner: "non-voter",
  from: "since, start, offset, from-beginning, rev",
  to: "until, end",
  tail: "lines, last, limit",
  follow: "watch, w",
  watch: "follow, f",
  json: "format, output, write-out, o",
  yes: "force, y, f",
  kill: "force, signal, 9, f",
  "no-wait": "nonblock, try, n",
  wait: "w",
  timeout: "command-timeout, dial-timeout",
  verbose: "debug",
  prefix: "recurse, recursive, r",
  "if-revision": "cas, modify-index",
  ttl: "lease, expire",
  etcd: "etcd-port, listen-client-urls",
  "etcd-advertise": "advertise-client-urls",
  "tls-cert": "cert-file, cert",
  "tls-ca": "trusted-ca-file, cacert",
};

/**
 * Advice for options and subcommands that users expect but raft lacks. Each input is a command name
 * followed by such a word.
 */
const ADVICE: Guesses = {
  "To listen on only one address of this machine, use '--listen HOST'. By default, a node listens on all its IPv4 addresses. To name the other nodes' machines, use '--peers HOST,...'.":
    "up --host, up --hostname, up --bind, up --ip, up --address, up --addr",
  "The address to listen on is part of the argument, as in 'http 0.0.0.0:8080'. To name a node's machine, use '--peers HOST'.":
    "http --host, http --hostname, http --bind, http --ip, http --address, http --addr, http --listen",
  "The page is served only to this machine; 'help ui over-ssh' shows how to reach it from another one. To name a node's machine, use '--peers HOST'.":
    "ui --host, ui --hostname, ui --bind, ui --ip, ui --address, ui --addr, ui --listen",
  "To override an environment variable or raft.env, give its option the value off, as in '--http off' or '--etcd off'.":
    "up --no-http, up --no-etcd, up --no-ui, up --no-peers",
  "To serve Prometheus metrics at /metrics, use '--http 0.0.0.0:PORT'. This also serves the log to programs on this machine; see 'help http access-control'.":
    "up --metrics, up --metrics-addr, up --metrics-port, up --listen-metrics-urls, up --prometheus",
  "A node logs to standard error. To write to a file, redirect it with '2>> FILE'. Alternatively, use '-d' to run the node in the background, with a log file next to its data directory.":
    "up --log-file, up --logfile, up --log-output, up --log-outputs",
  "To read an earlier revision, use 'kv get KEY --revision REVISION'. To watch from one, use 'kv watch KEY --from REVISION'.":
    "kv --rev",
  "This command finds the cluster by itself, and needs no etcd port. To choose a cluster, use '--cluster NAME'. On a network without multicast, use '--peers HOST'.":
    "kv --etcd, kv --endpoints, kv --endpoint",
  "For JSON output, use '--json'. Its fields differ from those of etcdctl.":
    "kv -w, kv --write-out",
  "'kv get KEY' already prints only the value. To omit the final newline, add '--raw'.":
    "kv --print-value-only",
  "To save keys as text, use 'kv export PREFIX'. To back up the cluster, including the store, use 'backup DIR'. To move the store to etcd, run 'etcdctl snapshot save FILE' against a node that has --etcd. To load the keys or a snapshot, use 'kv import FILE'.":
    "kv snapshot, kv save, kv backup, kv restore",
};

/** Returns advice for an unknown option or subcommand that has no direct equivalent, or null. */
export function adviceForUnknown(word: string, { name }: CommandSyntax): string | null {
  return lookUp(ADVICE, `${name} ${word}`)[0] ?? null;
}

/**
 * Returns a "Did you mean" line to append to an error message, or "" if there are no suggestions.
 */
export function didYouMean(suggestions: readonly string[]): string {
  const quoted = suggestions.map((text) => `'${text}'`);
  return quoted.length === 0 ? "" : `\nDid you mean ${formatList(quoted, "or")}?`;
}

/**
 * Returns the command lines, without the executable, that the user may have meant.
 *
 * @param argv - The unknown command, followed by its arguments.
 * @param known - The names of the commands.
 */
export function suggestCommand(
  [name = "", ...rest]: readonly string[],
  known: readonly string[],
): readonly string[] {
  const inputs = [...rest.map((word) => `${name} ${word.split("=")[0]}`), name];
  const guesses = inputs.map((input) => lookUp(COMMAND_GUESSES, input));
  return guesses.find(({ length }) => length > 0) ?? nearestWords(name, known);
}

/** Returns the commands and guides that the user may have meant by `raft help WORD`. */
export function suggestTopic(word: string, known: readonly string[]): readonly string[] {
  const lines = suggestCommand([word], known);
  return [...new Set(lines.map((line) => line.replace(/^help /, "").split(" ")[0] ?? ""))];
}

/** Returns the command lines that the user may have meant by an unknown subcommand. */
export function suggestSubcommand(
  word: string,
  { name, positionals }: CommandSyntax,
  executable: string,
): readonly string[] {
  const guesses = lookUp(COMMAND_GUESSES, `${name} ${word}`);
  const typos = nearestWords(word, positionals.choices ?? []).map((match) => `${name} ${match}`);
  return (guesses.length > 0 ? guesses : typos).map((line) => `${executable} ${line}`);
}

/** Returns the options or command lines that the user may have meant by an unknown option. */
export function suggestOption(
  option: string,
  { name, args }: CommandSyntax,
  executable: string,
): readonly string[] {
  const commands = lookUp(COMMAND_GUESSES, `${name} ${option}`);
  if (commands.length > 0) return commands.map((line) => `${executable} ${line}`);
  const word = option.replace(/^--?/, "");
  const known = [...Object.keys(args), "help"];
  const guesses = lookUp(OPTION_GUESSES, word).filter((guess) => known.includes(guess));
  // After a single dash, suggest only an exact match, because Go programs accept long options in
  // that form. Near matches would rarely be what the user meant.
  const typos = option.startsWith("--")
    ? nearestWords(word, known)
    : known.filter((other) => other === word);
  return (guesses.length > 0 ? guesses : typos).map((guess) => `--${guess}`);
}

function lookUp(guesses: Guesses, input: string): readonly string[] {
  const key = input.toLowerCase();
  return Object.keys(guesses).filter((guess) => guesses[guess]?.split(", ").includes(key));
}

function nearestWords(input: string, known: readonly string[]): readonly string[] {
  const nearest = nearestWord(input, known);
  return nearest === null ? [] : [nearest];
}
