/**
 * Sends random requests with randomly limited certificates to a real node, as gRPC and as JSON.
 *
 * The model shares no code with the server. It decides by trying every short key, instead of
 * comparing the ends of ranges. Independently of that, no response may contain a key outside the
 * limits, and no request may change such a key or another client's lease.
 */

import * as fc from "fast-check";
import { readFileSync } from "node:fs";
import { Agent, request as httpsRequest } from "node:https";
import { describe, expect, it, onTestFinished } from "vitest";
import { Authority } from "../../src/service/tls/authority.ts";
import type { Credentials } from "../../src/service/tls/credentials.ts";
import type { AccessLimits } from "../../src/service/tls/limits.ts";
import { parseKeyFile } from "../../src/network/transport/key-file.ts";
import { GrpcClient, GrpcError } from "../support/etcd/grpc-client.ts";
import { SecureCluster } from "../support/etcd/secure-cluster.ts";

const RUNS = 60;
const REQUESTS_PER_RUN = 30;

/** "0" follows "/", and "b" follows "a", so prefixes can be adjacent. */
const LETTERS = ["\0", "/", "0", "a", "b", "\xff"];
const longer = (keys: string[], letters: string[]) =>
  keys.flatMap((key) => letters.map((each) => key + each));
const SHORT_KEYS = [...LETTERS, ...longer(LETTERS, LETTERS)];
/** Enough keys to have one in each gap between the short keys and their prefixes. */
const PROBE_LETTERS = [...LETTERS, "\x01", "1", "c"];
const PROBES = [[""], PROBE_LETTERS, longer(PROBE_LETTERS, PROBE_LETTERS)].flatMap((keys) =>
  longer(keys, PROBE_LETTERS),
);

/** The leases of each run. The client under test is called "app". */
const [OWN, OWN_WITH_ALL_KEYS, FOREIGN, MISSING] = ["1", "2", "3", "4"] as const;

/** A message with the field names of etcd's `rpc.proto`. Keys have one character per byte. */
type Message = Record<string, any>; // oxlint-disable-line typescript/no-explicit-any
interface Call {
  readonly path: keyof typeof GRPC_METHODS;
  readonly request: Message;
  readonly isGrpc: boolean;
}

/** The gRPC method for each JSON path, or null if this test sends it only as JSON. */
const GRPC_METHODS = {
  "kv/range": "KV/Range",
  "kv/put": "KV/Put",
  "kv/deleterange": "KV/DeleteRange",
  "kv/txn": "KV/Txn",
  "kv/compaction": "KV/Compact",
  watch: "Watch/Watch",
  "lease/grant": "Lease/LeaseGrant",
  "lease/revoke": "Lease/LeaseRevoke",
  "lease/keepalive": "Lease/LeaseKeepAlive",
  "lease/timetolive": "Lease/LeaseTimeToLive",
  "lease/leases": "Lease/LeaseLeases",
  "maintenance/hashkv": "Maintenance/HashKV",
  "lock/lock": null,
  "lock/unlock": null,
  "election/campaign": null,
  "election/proclaim": null,
  "election/resign": null,
  "election/leader": null,
} as const;

/** Returns random calls, most of whose keys are within the limits or just outside them. */
function randomCalls({ prefixes }: AccessLimits): fc.Arbitrary<Call[]> {
  const inside = SHORT_KEYS.filter((key) => prefixes.some((prefix) => key.startsWith(prefix)));
  const key = fc.oneof(
    { weight: 7, arbitrary: fc.constantFrom(...inside) },
    { weight: 1, arbitrary: fc.constantFrom(...SHORT_KEYS) },
  );
  const ends = prefixes.map(
    (prefix) =>
      [...PROBES].sort().find((each) => each > prefix && !each.startsWith(prefix)) ?? "\0",
  );
  const range = { key, range_end: fc.oneof(fc.constantFrom("", "", "\0", ...ends, ...ends), key) };
  const lease = fc.constantFrom(OWN, OWN_WITH_ALL_KEYS, FOREIGN, MISSING);
  const flag = fc.boolean();
  const get = fc.record({ ...range, count_only: flag, keys_only: flag });
  const put = fc.oneof(
    fc.record({ key, prev_kv: flag, ignore_value: flag, lease: fc.oneof(fc.constant("0"), lease) }),
    fc.record({ key, prev_kv: flag, ignore_lease: flag }),
  );
  const deletion = fc.record({ ...range, prev_kv: flag });
  const txn = (depth: number): fc.Arbitrary<Message> => {
    const operations = [
      fc.record({ request_range: get }),
      fc.record({ request_put: put }),
      fc.record({ request_delete_range: deletion }),
    ];
    const nested = depth === 0 ? [] : [fc.record({ request_txn: txn(depth - 1) })];
    const branch = fc.array(fc.oneof<fc.Arbitrary<Message>[]>(...operations, ...nested), {
      maxLength: 2,
    });
    const compare = fc.array(fc.record({ ...range, result: fc.nat(3), target: fc.nat(4) }), {
      maxLength: 1,
    });
    return fc.record({ compare, success: branch, failure: branch });
  };
  const name = fc.constantFrom(...LETTERS);
  const leader = fc.record({ name, key, lease, rev: fc.constantFrom("0", "2") });
  const requests: [Call["path"], fc.Arbitrary<Message>, weight?: number][] = [
    ["kv/range", get, 3],
    ["kv/put", put, 3],
    ["kv/deleterange", deletion, 2],
    ["kv/txn", txn(2), 10],
    ["kv/compaction", fc.constant({ revision: "1" })],
    ["watch", fc.record({ create_request: fc.record({ ...range, prev_kv: flag }) }), 3],
    ["lease/grant", fc.constant({ TTL: "600" })],
    ["lease/revoke", fc.record({ ID: lease })],
    ["lease/keepalive", fc.record({ ID: lease })],
    ["lease/timetolive", fc.record({ ID: lease, keys: flag })],
    ["lease/leases", fc.constant({})],
    ["maintenance/hashkv", fc.constant({})],
    ["lock/lock", fc.record({ name, lease })],
    ["lock/unlock", fc.record({ key })],
    ["election/campaign", fc.record({ name, lease })],
    ["election/proclaim", fc.record({ leader })],
    ["election/resign", fc.record({ leader })],
    ["election/leader", fc.record({ name })],
  ];
  const call = fc.oneof(
    ...requests.map(([path, request, weight = 1]) => ({
      weight,
      arbitrary: fc.record({ path: fc.constant(path), request, isGrpc: flag }),
    })),
  );
  return fc.array(call, { minLength: REQUESTS_PER_RUN, maxLength: REQUESTS_PER_RUN });
}

const randomRun = fc
  .record({
    prefixes: fc.oneof(
      {
        weight: 9,
        arbitrary: fc.array(fc.constantFrom(...LETTERS, "a/", "a0", "a\xff", "b/", "\xff\xff"), {
          minLength: 1,
          maxLength: 3,
        }),
      },
      { weight: 1, arbitrary: fc.constant([""]) },
    ),
    isReadOnly: fc.constantFrom(false, false, false, true),
  })
  .map((limits) => ({ ...limits, isReadOnly: limits.isReadOnly || limits.prefixes[0] === "" }))
  .chain((limits) => fc.tuple(fc.constant(limits), randomCalls(limits)));

/** All keys and leases, as a client without limits sees them. */
interface Contents {
  readonly kvs: readonly Message[];
  readonly leases: readonly string[];
}

/** Decides what a client may do. */
class Model {
  readonly #limits: AccessLimits;
  readonly #contents: Contents;

  constructor(limits: AccessLimits, contents: Contents) {
    this.#limits = limits;
    this.#contents = contents;
  }

  isInside(key: string): boolean {
    return this.#limits.prefixes.some((prefix) => key.startsWith(prefix));
  }

  allows({ path, request }: Call): boolean {
    const mayWrite = !this.#limits.isReadOnly;
    const queue = { key: `${request["name"]}/`, range_end: `${request["name"]}0` };
    const hasOnlyOwnKeys = this.#contents.kvs.every(
      ({ key, lease }) => lease !== request["ID"] || this.isInside(key),
    );
    switch (path) {
      case "kv/range":
        return this.#mayRead(request);
      case "kv/put":
        return this.#mayPut(request);
      case "kv/deleterange":
      case "lock/unlock":
        return mayWrite && this.#mayRead(request);
      case "kv/txn":
        return this.#mayRun(request);
      case "watch":
        return this.#mayRead(request["create_request"]);
      case "lease/grant":
        return mayWrite;
      case "lease/revoke":
        return mayWrite && request["ID"] !== FOREIGN && hasOnlyOwnKeys;
      case "lease/keepalive":
        return mayWrite && request["ID"] !== FOREIGN;
      case "lease/timetolive":
        return request["ID"] !== FOREIGN && (!request["keys"] || hasOnlyOwnKeys);
      case "lease/leases":
        return true;
      case "lock/lock":
      case "election/campaign":
        return mayWrite && this.#mayRead(queue) && request["lease"] !== FOREIGN;
      case "election/proclaim":
        return this.#mayPut(request["leader"]);
      case "election/resign":
        return mayWrite && this.isInside(request["leader"].key);
      case "election/leader":
        return this.#mayRead(queue);
      case "kv/compaction":
      case "maintenance/hashkv":
        return false;
    }
  }

  #mayRead({ key, range_end: end = "" }: Message): boolean {
    const selected =
      end === "" ? [] : PROBES.filter((each) => each >= key && (end === "\0" || each < end));
    return [key, ...selected].every((each) => this.isInside(each));
  }

  #mayPut({ key, lease, ignore_lease }: Message): boolean {
    const used = ignore_lease
      ? this.#contents.kvs.find((kv) => kv["key"] === key)?.["lease"]
      : lease;
    return !this.#limits.isReadOnly && this.isInside(key) && used !== FOREIGN;
  }

  #mayRun({ compare, success, failure }: Message): boolean {
    const mayApply = ({
      request_range,
      request_put,
      request_delete_range,
      request_txn,
    }: Message) => {
      if (request_delete_range)
        return !this.#limits.isReadOnly && this.#mayRead(request_delete_range);
      if (request_put) return this.#mayPut(request_put);
      return request_range ? this.#mayRead(request_range) : this.#mayRun(request_txn);
    };
    return (
      compare.every((each: Message) => this.#mayRead(each)) &&
      [...success, ...failure].every(mayApply)
    );
  }
}

const BYTE_FIELDS = new Set(["key", "keys", "range_end", "name", "value"]);

/** Converts the byte fields of a message, at any depth. */
function mapBytes(
  message: unknown,
  convert: (bytes: string | Buffer) => string,
  isBytes = false,
): unknown {
  if (Array.isArray(message)) return message.map((item) => mapBytes(item, convert, isBytes));
  if (isBytes && typeof message !== "boolean") return convert(message as string | Buffer);
  if (typeof message !== "object" || message === null) return message;
  return Object.fromEntries(
    Object.entries(message).map(([name, value]) => [
      name,
      mapBytes(value, convert, BYTE_FIELDS.has(name)),
    ]),
  );
}

/** Lists the keys that a response names, at any depth. */
function keysIn(message: unknown): string[] {
  if (typeof message !== "object" || message === null) return [];
  return Object.entries(message).flatMap(([name, value]) =>
    name === "key" || name === "keys" ? value : keysIn(value),
  );
}

/** A client with one certificate, which speaks both protocols. */
class Client {
  readonly #port: number;
  readonly #grpc: GrpcClient;
  readonly #agent: Agent;

  constructor(port: number, credentials: Credentials) {
    this.#port = port;
    this.#grpc = new GrpcClient(port, credentials);
    this.#agent = new Agent({ ...credentials, keepAlive: true });
  }

  /** Returns the responses. That of a failed call has only a `message`. */
  async send(path: Call["path"], request: Message, isGrpc = true): Promise<Message[]> {
    const encoded = mapBytes(request, (key) => btoa(key as string)) as Message;
    // The response to this request follows all past events of the watch.
    const requests = path === "watch" ? [encoded, { progress_request: {} }] : [encoded];
    const responses: Message[] = [];
    const method = isGrpc ? GRPC_METHODS[path] : null;
    for await (const response of method === null
      ? this.#post(path, requests)
      : this.#call(method, requests)) {
      responses.push(response);
      if (response["canceled"] || response["watch_id"] === "-1") break;
    }
    const decode = (bytes: string | Buffer) =>
      typeof bytes === "string" ? atob(bytes) : bytes.toString("latin1");
    return mapBytes(responses, decode) as Message[];
  }

  async contents(): Promise<Contents> {
    const [[range], [list]] = await Promise.all([
      this.send("kv/range", { key: "\0", range_end: "\0" }),
      this.send("lease/leases", {}),
    ]);
    return { kvs: range!["kvs"], leases: list!["leases"].map(({ ID }: Message) => ID).sort() };
  }

  close(): void {
    this.#grpc.close();
    this.#agent.destroy();
  }

  async *#call(method: string, requests: Message[]): AsyncGenerator<Message> {
    const stream = this.#grpc.stream(method as "Watch/Watch");
    for (const request of requests) stream.send(request);
    stream.end();
    try {
      for (let response; (response = await stream.next()) !== null;) yield response;
    } catch (error) {
      if (!(error instanceof GrpcError)) throw error;
      yield { message: error.message };
    } finally {
      stream.cancel();
    }
  }

  async *#post(path: string, requests: Message[]): AsyncGenerator<Message> {
    // Other keys are ahead in the queue of a lock, so the call would wait forever.
    const headers =
      /lock$|campaign/.test(path) && path !== "lock/unlock" ? { "grpc-timeout": "20m" } : {};
    const options = {
      host: "127.0.0.1",
      port: this.#port,
      path: `/v3/${path}`,
      method: "POST",
      headers,
      agent: this.#agent,
    };
    const body = requests.map((request) => JSON.stringify(request)).join("\n");
    const response = await new Promise<AsyncIterable<Buffer>>((resolve, reject) =>
      httpsRequest(options, resolve).on("error", reject).end(body),
    );
    let text = "";
    for await (const chunk of response) {
      const lines = (text + chunk.toString()).split("\n");
      text = lines.pop()!;
      for (const line of lines) yield JSON.parse(line).result ?? JSON.parse(line).error;
    }
    if (text !== "") yield JSON.parse(text);
  }
}

describe("a limited certificate", () => {
  it("is denied exactly the requests that could reach beyond its limits", async () => {
    const node = await SecureCluster.startOneNode();
    const key = parseKeyFile(readFileSync(node.keyFile, "utf8"));
    if (!key.ok) throw new Error("the key file is invalid");
    const authority = await Authority.derive(key.key.node!.secret);
    const connect = async (name: string, limits: AccessLimits | null) =>
      new Client(node.port, await authority.issueClient(name, Date.now() + 3_600_000, limits));
    const [root, earlierApp] = [await connect("root", null), await connect("app", null)];
    onTestFinished(() => [root, earlierApp].forEach((client) => client.close()));

    /** Gives every short key a value, and some of them a lease. Returns the first new revision. */
    const fillStore = async (limits: AccessLimits): Promise<string> => {
      await root.send("kv/deleterange", { key: "\0", range_end: "\0" });
      for (const ID of (await root.contents()).leases) await root.send("lease/revoke", { ID });
      for (const ID of [OWN, OWN_WITH_ALL_KEYS, FOREIGN])
        await (ID === FOREIGN ? root : earlierApp).send("lease/grant", { ID, TTL: "600" });
      const success = SHORT_KEYS.map((each, at) => {
        const isInside = limits.prefixes.some((prefix) => each.startsWith(prefix));
        const lease = [isInside ? OWN : "0", OWN_WITH_ALL_KEYS, FOREIGN, "0", "0"][at % 5];
        return { request_put: { key: each, value: "v", lease } };
      });
      return (await root.send("kv/txn", { success }))[0]!["header"].revision;
    };

    const outcomes = new Set<string>();
    const property = fc.property(randomRun, async ([limits, calls]) => {
      const firstRevision = await fillStore(limits);
      const client = await connect("app", limits);
      try {
        let before = await root.contents();
        for (const call of calls) {
          const model = new Model(limits, before);
          const { create_request: watch } = call.request;
          const request = watch
            ? { create_request: { ...watch, start_revision: firstRevision } }
            : call.request;
          const responses = await client.send(call.path, request, call.isGrpc);
          const text = JSON.stringify({ call, responses });
          const isDenied = text.includes("etcdserver: permission denied");
          const after = await root.contents();
          const outside = ({ kvs }: Contents) => kvs.filter((kv) => !model.isInside(kv["key"]));

          expect(
            keysIn(responses).filter((each) => !model.isInside(each)),
            text,
          ).toEqual([]);
          expect(responses[0]?.["leases"] ?? [], text).not.toContainEqual({ ID: FOREIGN });
          expect(outside(after), text).toEqual(outside(before));
          expect(after.leases, text).toContain(FOREIGN);
          if (isDenied || limits.isReadOnly) expect(after, text).toEqual(before);
          // The server may reject an invalid transaction before it looks at the leases.
          if (!text.includes("duplicate key")) expect(isDenied, text).toBe(!model.allows(call));
          outcomes.add(`${call.path} ${isDenied}`);
          before = after;
        }
      } finally {
        client.close();
      }
    });
    await fc.assert(property, { numRuns: RUNS, endOnFailure: true });
    // Each method was both allowed and denied, except for the three that have only one outcome.
    expect(outcomes.size).toBe(2 * Object.keys(GRPC_METHODS).length - 3);
  });
});
