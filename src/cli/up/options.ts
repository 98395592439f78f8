/** Declares the options of `raft up`. */

import { DEFAULT_CLUSTER } from "../../base/access.ts";
import { DISCOVERY_PORT, defaultPort } from "../../base/hosts.ts";
import { MAX_MEMBERS, MAX_NODE_ID } from "../../base/limits.ts";
import { formatDurationArgument } from "../../base/parse.ts";
import { DEFAULT_VOTER_COUNT } from "../../base/peer-spec.ts";
import { DEFAULT_DEMO_CLUSTER } from "../../client/lookup/cluster-choice.ts";
import { OFF } from "../../client/lookup/variables.ts";
import { DEFAULT_TIMINGS } from "../../node/types.ts";
import { LOOPBACK_DATAGRAM_BYTES, NETWORK_DATAGRAM_BYTES } from "../../base/os/host.ts";
import {
  customFlag,
  FLAGS,
  pickFlags,
  valueFlag,
  booleanFlag,
  type FlagDefinition,
} from "../args/options.ts";
import { DEFAULT_ETCD_PORT } from "../args/values.ts";
import { TLS_FILE_FLAGS } from "../service/port-options.ts";

/** The command-line options of `raft up`, in the order of its help. */
export const UP_FLAGS = {
  id: valueFlag(
    "N",
    `ID of this node, from 1 to ${MAX_NODE_ID} and unique in the cluster`,
    "required unless --local is given",
  ),
  local: valueFlag(
    "N",
    "Run a cluster of N nodes in this terminal. Other machines cannot connect to these nodes",
    "none",
  ),
  size: valueFlag(
    "N",
    `Number of voters in a new cluster, at most ${MAX_MEMBERS}. Their IDs are 1 to N. Used only at bootstrap`,
    DEFAULT_VOTER_COUNT,
  ),
  voters: valueFlag(
    "ID,...",
    "IDs of the voters in a new cluster, such as 1,2,5. Used only at bootstrap",
    "the IDs 1 to N, where N is --size; without --size, this node and its --peers, if each has an ID and they are at least three nodes",
  ),
  "join-only": switchWithOff(
    booleanFlag(
      "Never bootstrap a cluster: without data, wait to be added to the existing one. Set it on every node once the cluster has formed. Overrides --size and --voters, and has no effect on a node with data or with --local",
    ),
  ),
  cluster: customFlag(
    "cluster",
    "Name of the cluster to create or join. If you omit it, raft uses the name in the key file or in an installed systemd service. --local takes a name only from the command line",
    `"${DEFAULT_CLUSTER}", or "${DEFAULT_DEMO_CLUSTER}" with --local`,
  ),
  ...pickFlags("peers"),
  "data-dir": customFlag(
    "data-dir",
    "Directory in which the node stores its data. With --local, each node gets a subdirectory of DIR",
  ),
  ...pickFlags("key-file"),
  insecure: switchWithOff(
    booleanFlag("Without a cluster key, let every machine and every user read and write the data"),
  ),
  listen: valueFlag(
    "HOST",
    "IP address or host name to listen on. '::' or an IPv6 address makes the node use IPv6 instead of IPv4",
    "all IPv4 addresses",
  ),
  port: valueFlag(
    "PORT",
    "UDP port to listen on",
    `${DISCOVERY_PORT} + the node ID; if that port is not available, a free port from ${defaultPort(1)} to ${defaultPort(99)}`,
  ),
  http: valueFlag(
    "[HOST:]PORT",
    "Serve the HTTP API on this port. Without HOST, only this machine can connect. HOST is the address to listen on, such as 0.0.0.0, or [::] for both IPv6 and IPv4. Other machines can then read /status and the metrics; to let them access the log too, add --http-token-file",
    "none",
  ),
  ...pickFlags("http-token-file"),
  "http-tls": switchWithOff(FLAGS["http-tls"]),
  "http-kv": switchWithOff(FLAGS["http-kv"]),
  etcd: {
    ...valueFlag(
      "[[HOST:]PORT]",
      `Open this port for etcd clients. Without a value, it is ${DEFAULT_ETCD_PORT}; 0 means any free port. Without HOST, only this machine can connect, in plain text. With a HOST such as 0.0.0.0, or [::] for both IPv6 and IPv4, the port requires mutual TLS`,
      "none",
    ),
    impliedValue: String(DEFAULT_ETCD_PORT),
  },
  ...pickFlags("etcd-advertise"),
  "etcd-insecure": switchWithOff(FLAGS["etcd-insecure"]),
  ...pickFlags(...TLS_FILE_FLAGS),
  ui: switchWithOff(
    booleanFlag(
      "Serve the page of `raft ui` to this machine, and log its address. No browser is opened",
    ),
  ),
  "ui-port": valueFlag(
    "PORT",
    "With --ui, the TCP port on which to serve the page",
    "a free port, which changes with every start",
  ),
  ...pickFlags("proxy-origin"),
  detach: booleanFlag(
    "Run the node in the background, print its process ID, and write its output to a file next to the data directory",
    "d",
  ),
  "print-systemd-unit": booleanFlag(
    "Print a hardened systemd unit and the commands that install it, instead of starting the node",
  ),
  verbose: customFlag("verbose", "Log every Raft message; the same as --log-level debug"),
  mtu: valueFlag(
    "BYTES",
    "Maximum size of a UDP datagram; clients adopt it",
    `${NETWORK_DATAGRAM_BYTES}, or ${LOOPBACK_DATAGRAM_BYTES} to a node on the same machine`,
  ),
  "heartbeat-interval": valueFlag(
    "TIME",
    "Time between the leader's heartbeats; must be the same on every node",
    formatDurationArgument(DEFAULT_TIMINGS.heartbeatMs),
  ),
  "election-timeout": valueFlag(
    "TIME",
    "Minimum time without a heartbeat before a follower starts an election; grows by itself after false alarms, and must be the same on every node",
    formatDurationArgument(DEFAULT_TIMINGS.electionMinMs),
  ),
  ...pickFlags("log-level", "log-format"),
};

/** The name of an option of `raft up`. */
export type UpOption = keyof typeof UP_FLAGS;

/** Returns a boolean option that also takes the value "off", which overrides its variable. */
function switchWithOff({ description }: FlagDefinition): FlagDefinition {
  return {
    type: "string",
    description,
    valueHint: `[${OFF}]`,
    defaultText: OFF,
    impliedValue: "on",
  };
}
