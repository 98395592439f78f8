/**
 * Measures single keys over plain HTTP: the gateway's `/kv/KEY` beside etcd's JSON API. The client
 * is `wrk`, because one in JavaScript would take much of the processor time.
 */
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { type Address, formatAddress } from "../../../src/base/hosts.ts";
import { until } from "../../support/e2e/wait.ts";
import { DEFAULT_SETUP } from "../against/plan.ts";
import { HTTP_TOKEN } from "../cluster.ts";
import { sum } from "../costs.ts";
import { freePorts } from "../free-ports.ts";
import {
  type Measurement,
  measurement,
  type RunResult,
  type ScenarioContext,
} from "../scenario.ts";
import { startEtcdMembers } from "./start-store.ts";

/** A closed loop, in which each client has a connection of its own. */
interface Job {
  readonly call: "put" | "get";
  readonly clients: number;
}

/** The request that a job repeats. */
interface HttpRequest {
  readonly method: string;
  readonly url: string;
  readonly body: string;
  /** The value of the `Authorization` header. etcd 3.4 refuses a token that it did not issue. */
  readonly authorization?: string;
}

/** The jobs in their order. The puts come first, because the gets need their key. */
export const HTTP_JOBS: readonly Job[] = [
  { call: "put", clients: 64 },
  { call: "put", clients: 1 },
  { call: "get", clients: 64 },
  { call: "get", clients: 1 },
];

const KEY = "key";
const VALUE = "x".repeat(DEFAULT_SETUP.size);

/** Makes `wrk` send the request in its arguments, and print its figures as JSON. */
const WRK_SCRIPT = `
function init(args)
  wrk.method, wrk.body = args[1], args[2]
  wrk.headers.Authorization = args[3]
end
function done(summary, latency)
  local errors = summary.errors
  print(string.format('{"rate":%f,"p50Ms":%f,"failures":%d}',
    summary.requests / summary.duration * 1e6, latency:percentile(50) / 1e3,
    errors.connect + errors.read + errors.write + errors.status + errors.timeout))
end`;

/** Runs every job on both leaders. Returns the ratios first, and then the figures of each side. */
export async function measureHttp(context: ScenarioContext, round: number): Promise<RunResult> {
  const gateway = await startGateway(context);
  const { addresses, leader } = await startEtcdMembers(context, DEFAULT_SETUP.nodes);
  const ratios: Measurement[] = [];
  const details: Measurement[] = [];
  for (const job of HTTP_JOBS) {
    const requests = {
      raft: toRaftRequest(job, gateway),
      etcd: toEtcdRequest(job, addresses[leader]!),
    };
    const figures = { raft: [] as number[], etcd: [] as number[] };
    const order = round % 2 === 0 ? (["raft", "etcd"] as const) : (["etcd", "raft"] as const);
    for (const side of order) await takeTurn(context, job, requests[side]);
    for (const side of [...order, ...order.toReversed()])
      figures[side].push(await takeTurn(context, job, requests[side]));
    const [raft, etcd] = [sum(figures.raft) / 2, sum(figures.etcd) / 2];
    const [name, unit] =
      job.clients === 1
        ? [`lone ${job.call}, latency`, "ms"]
        : [`${job.call}, ${job.clients} clients, rate`, "/s"];
    ratios.push(measurement(`${name}, raft / etcd`, raft / etcd, "times"));
    details.push(
      measurement(`${name}, raft`, raft, unit),
      measurement(`${name}, etcd`, etcd, unit),
    );
  }
  return { measurements: [...ratios, ...details], verified: 0 };
}

/** Starts a cluster, and returns the address of the leader's gateway once it serves the store. */
async function startGateway(context: ScenarioContext): Promise<Address> {
  const httpPorts = await freePorts(DEFAULT_SETUP.nodes);
  const cluster = await context.startCluster({ httpPorts });
  await cluster.mustRun(["kv", "put", KEY, VALUE]);
  const { id } = await cluster.leader();
  const address = { host: cluster.hosts[id - 1]!.address, port: httpPorts[id - 1]! };
  const { url } = toRaftRequest({ call: "get", clients: 1 }, address);
  const headers = { authorization: `Bearer ${HTTP_TOKEN}` };
  const read = async () => (await fetch(url, { headers }).catch(() => null))?.text();
  await until("the gateway serves the key", async () => (await read()) === VALUE);
  return address;
}

function toRaftRequest({ call }: Job, address: Address): HttpRequest {
  const url = `http://${formatAddress(address)}/kv/${KEY}`;
  const body = call === "put" ? VALUE : "";
  return { method: call.toUpperCase(), url, body, authorization: `Bearer ${HTTP_TOKEN}` };
}

function toEtcdRequest({ call }: Job, address: Address): HttpRequest {
  const url = `http://${formatAddress(address)}/v3/kv/${call === "put" ? "put" : "range"}`;
  const body = JSON.stringify({ key: btoa(KEY), ...(call === "put" && { value: btoa(VALUE) }) });
  return { method: "POST", url, body };
}

/** Returns the median latency of a lone client in milliseconds, or else the requests per second. */
async function takeTurn(
  { directory, seconds, signal }: ScenarioContext,
  { clients }: Job,
  { method, url, body, authorization }: HttpRequest,
): Promise<number> {
  const script = join(directory, "load.lua");
  writeFileSync(script, WRK_SCRIPT);
  // `wrk` takes only whole seconds.
  const options = ["-t1", `-c${clients}`, `-d${Math.ceil(seconds / 2)}s`, "-s", script];
  const args = [...options, url, "--", method, body];
  if (authorization !== undefined) args.push(authorization);
  const { stdout } = await promisify(execFile)("wrk", args, { signal });
  const figures = JSON.parse(stdout.slice(stdout.lastIndexOf("{"))) as Record<string, number>;
  if (figures["failures"] !== 0) throw new Error(`${method} ${url} has failed:\n${stdout}`);
  return figures[clients === 1 ? "p50Ms" : "rate"]!;
}
