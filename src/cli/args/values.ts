/** Parsers for the values of options and positional arguments. */

import { type Address, formatAddress, parseAddress } from "../../base/hosts.ts";
import { isClusterName, MAX_MEMBERS, MAX_NODE_ID } from "../../base/limits.ts";
import { formatList } from "../../base/lists.ts";
import { type Parsed, parseInteger, parseFailure } from "../../base/parse.ts";
import { needsZone, NO_ZONES } from "../../base/peer-spec.ts";
import { quoted } from "../../base/text.ts";
import type { LogIndex, NodeId } from "../../base/types.ts";
import { OFF } from "../../client/lookup/variables.ts";

/** The TCP port on which etcd clients expect a server. */
export const DEFAULT_ETCD_PORT = 2_379;

const MAX_ADVERTISED_URLS = 8;
/** Matches a lowercase HTTP or HTTPS URL that has a host and a port, and nothing else. */
const ADVERTISED_URL = /^https?:\/\/(?=.{1,240}$)([\w-]+(\.[\w-]+)*|\[[\da-f:]+\]):[1-9]\d*$/;

/** Parses a node ID, which is an integer from 1 to 999. */
export function parseNodeId(text: string): Parsed<NodeId> {
  return parseInteger(text, "a node ID", 1, MAX_NODE_ID);
}

/** Parses the origin of a web page (RFC 6454), and returns it as a browser would send it. */
export function parseOrigin(text: string): Parsed<string> {
  const isOrigin = /^https?:\/\/[^/?#@*\\]+\/?$/i.test(text) && URL.canParse(text);
  if (isOrigin) return { ok: true, value: new URL(text).origin };
  return parseFailure("expected one origin without a path, such as https://lab.example:8443");
}

/** Parses a log index, which is a positive integer. */
export function parseIndex(text: string): Parsed<LogIndex> {
  return parseInteger(text, "an index", 1, Number.MAX_SAFE_INTEGER);
}

/** Returns a parser that accepts a node ID or one of `keywords`, such as "leader". */
export function parseNodeIdOr<Keyword extends string>(
  ...keywords: readonly Keyword[]
): (text: string) => Parsed<NodeId | Keyword> {
  return (text) => {
    const keyword = keywords.find((candidate) => candidate === text);
    if (keyword !== undefined) return { ok: true, value: keyword };
    const id = parseNodeId(text);
    if (id.ok) return id;
    const choices = [`a node ID from 1 to ${MAX_NODE_ID}`, ...keywords.map(quoted)];
    return parseFailure(`expected ${formatList(choices, "or")}`);
  };
}

/** Parses a fraction from 0 to 1, written either as `0.1` or as `10%`. */
export function parseFraction(text: string): Parsed<number> {
  const match = /^(\d{1,3}(?:\.\d{1,6})?)(%?)$/.exec(text);
  const part = match === null ? Number.NaN : Number(match[1]) / (match[2] === "%" ? 100 : 1);
  if (part >= 0 && part <= 1) return { ok: true, value: part };
  return parseFailure("expected a fraction from 0 to 1 or a percentage, such as 0.1 or 10%");
}

/** Parses a number of seconds from `min` to `max`, with at most three decimal places. */
export function parseSeconds(text: string, min: number, max: number): Parsed<number> {
  const seconds = /^\d{1,6}(\.\d{1,3})?$/.test(text) ? Number(text) : Number.NaN;
  if (seconds >= min && seconds <= max) return { ok: true, value: seconds };
  return parseFailure(`expected a number of seconds from ${min} to ${max}`);
}

/** Validates a cluster name and returns it unchanged. */
export function parseClusterName(text: string): Parsed<string> {
  if (isClusterName(text)) return { ok: true, value: text };
  return parseFailure(
    "a cluster name must have 1 to 32 letters, digits, dots, underscores or hyphens, and start with a letter or digit",
  );
}

/** Parses a list of distinct node IDs, such as `1,2,5`, and returns the IDs in ascending order. */
export function parseVoters(text: string): Parsed<readonly NodeId[]> {
  const ids: NodeId[] = [];
  for (const part of text.split(",")) {
    const id = parseNodeId(part.trim());
    if (!id.ok)
      return parseFailure(
        `expected node IDs from 1 to ${MAX_NODE_ID} separated by commas, such as 1,2,5`,
      );
    if (ids.includes(id.value)) return parseFailure(`node ${id.value} is listed more than once`);
    ids.push(id.value);
  }
  if (ids.length > MAX_MEMBERS)
    return parseFailure(`a cluster can have at most ${MAX_MEMBERS} members`);
  return { ok: true, value: ids.toSorted((a, b) => a - b) };
}

/** Parses the address of the HTTP gateway, which is `HOST:PORT`, or `PORT` for loopback. */
export function parseHttpAddress(text: string): Parsed<Address> {
  const hostAndPort = text.includes(":") ? text : `localhost:${text}`;
  const address = parseAddress(hostAndPort.replace(/^localhost:/, "127.0.0.1:"));
  if (address !== null) return { ok: true, value: address };
  if (text.startsWith(":") && parseAddress(`0.0.0.0${text}`) !== null)
    return parseFailure(
      `the host is missing\nUse '0.0.0.0${text}' to listen on all addresses, or '${text.slice(1)}' to accept connections only from this machine.`,
    );
  const [, authority] = /^https?:\/\/([^/]+)\/?$/.exec(text) ?? [];
  if (authority !== undefined && parseHttpAddress(authority).ok)
    return parseFailure(
      `expected HOST:PORT, not a URL\nUse '${authority}'. By default, only an etcd port on the network uses TLS.`,
    );
  if (needsZone(authority ?? text)) return parseFailure(NO_ZONES);
  const bracketed = parseAddress(text.replace(/^(.*):/, "[$1]:"));
  if (bracketed !== null)
    return parseFailure(
      `an IPv6 address needs brackets, followed by the port\nIf the port is ${bracketed.port}, use '${formatAddress(bracketed)}'.`,
    );
  return parseFailure(
    "expected PORT or HOST:PORT, where HOST is an IP address of this machine, as in 10.0.0.7:8080 or '[2001:db8::7]:8080'",
  );
}

/** Parses `[HOST:]PORT` of the etcd server. Port 0 is any free port, and "on" is the default. */
export function parseEtcdAddress(text: string): Parsed<Address> {
  if (text.toLowerCase() === "on") return parseEtcdAddress(String(DEFAULT_ETCD_PORT));
  // RAFT_UI=1 turns the page on, so RAFT_ETCD=1 is unlikely to mean port 1.
  if (["1", "true", "false"].includes(text.toLowerCase()))
    return parseFailure(
      `expected a port, such as ${DEFAULT_ETCD_PORT}\nTo start a node without the port, use the value ${OFF}.`,
    );
  if (!/^(.+:)?0$/.test(text)) return parseHttpAddress(text);
  const address = parseHttpAddress(`${text.slice(0, -1)}${DEFAULT_ETCD_PORT}`);
  return address.ok ? { ok: true, value: { ...address.value, port: 0 } } : address;
}

/** Parses URLs that are separated by commas. Each needs a port, because etcd's clients do. */
export function parseAdvertisedUrls(text: string): Parsed<readonly string[]> {
  const urls = text.split(",").map((url) => url.trim().replace(/\/$/, "").toLowerCase());
  if (urls.length > MAX_ADVERTISED_URLS)
    return parseFailure(`expected at most ${MAX_ADVERTISED_URLS} URLs`);
  if (urls.some((url) => needsZone(url.replace(/^https?:\/\//, "")))) return parseFailure(NO_ZONES);
  if (!urls.every((url) => ADVERTISED_URL.test(url) && URL.canParse(url)))
    return parseFailure(
      "expected a URL with a port and no path, such as https://etcd1:2379 or 'https://[2001:db8::7]:2379'",
    );
  if (urls.some((url) => ["0.0.0.0", "[::]"].includes(new URL(url).hostname)))
    return parseFailure("expected a name or address to which clients can connect");
  return { ok: true, value: urls };
}
