/** Runs the Kubernetes API server on etcd servers, and calls its REST API as an administrator. */
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePorts } from "../../bench/free-ports.ts";
import type { ProcessFixture } from "../e2e/process-fixture.ts";
import type { RunningProcess } from "../e2e/running-process.ts";
import { until } from "../e2e/wait.ts";

/** The time that the API server may take to start on a busy machine. */
const START_TIMEOUT_MS = 150_000;

/** The reason why this machine cannot run the API server, or null if it can. */
export const noKubeApiserverReason =
  Bun.which("kube-apiserver") === null ? "needs the kube-apiserver command" : null;
if (noKubeApiserverReason !== null) console.warn(`skipped: Kubernetes (${noKubeApiserverReason})`);

/** The fields of a Kubernetes object that the tests read. */
export interface KubernetesObject {
  /** `resourceVersion` is the etcd revision of the object's latest change. */
  readonly metadata: { readonly name: string; readonly resourceVersion: string };
  readonly status?: { readonly replicas?: number };
}

/** One line of the response to a watch request. */
export interface KubernetesEvent {
  readonly type: "ADDED" | "MODIFIED" | "DELETED" | "ERROR";
  readonly object: KubernetesObject;
}

/** One `kube-apiserver` process. It ends with the `ProcessFixture` that runs it. */
export class KubeApiserverFixture {
  readonly process: RunningProcess;
  readonly #url: string;
  readonly #token = randomUUID();

  private constructor(fixture: ProcessFixture, port: number, flags: readonly string[]) {
    const keyFile = join(fixture.directory, "service-account.key");
    const tokenFile = join(fixture.directory, "tokens.csv");
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    writeFileSync(keyFile, privateKey.export({ type: "sec1", format: "pem" }));
    writeFileSync(tokenFile, `${this.#token},admin,admin,system:masters\n`);
    this.#url = `https://127.0.0.1:${port}`;
    const args = [
      "--bind-address=127.0.0.1",
      `--secure-port=${port}`,
      // The advertised address must not be a loopback address. RFC 5737 reserves this one.
      "--advertise-address=192.0.2.1",
      `--cert-dir=${join(fixture.directory, "certificates")}`,
      `--token-auth-file=${tokenFile}`,
      "--authorization-mode=RBAC",
      "--service-account-issuer=https://kubernetes.invalid",
      `--service-account-key-file=${keyFile}`,
      `--service-account-signing-key-file=${keyFile}`,
      "--service-cluster-ip-range=10.96.0.0/24",
    ];
    this.process = fixture.start([...args, ...flags], { program: "kube-apiserver" });
  }

  /** Starts the API server with additional `flags`, and waits until it reports that it is ready. */
  static async start(fixture: ProcessFixture, ...flags: string[]): Promise<KubeApiserverFixture> {
    const [port = 0] = await freePorts(1);
    const server = new KubeApiserverFixture(fixture, port, flags);
    await server.ready();
    return server;
  }

  /** Waits until `/readyz` succeeds, which includes checks of etcd and of the watch caches. */
  async ready(): Promise<void> {
    const formatFailure = () => `kube-apiserver is ready:\n${this.process.lines.join("\n")}`;
    const isReady = async () => {
      if (!this.process.isRunning) throw new Error(`ended before ${formatFailure()}`);
      return (await this.statusOf("GET", "/readyz").catch(() => null)) === 200;
    };
    await until(formatFailure, isReady, START_TIMEOUT_MS, 250);
  }

  /** Starts `kube-controller-manager` for this API server, with the given controllers. */
  startControllers(fixture: ProcessFixture, controllers: readonly string[]): RunningProcess {
    const path = join(fixture.directory, "kubeconfig.json");
    const name = "test";
    const config = {
      clusters: [{ name, cluster: { server: this.#url, "insecure-skip-tls-verify": true } }],
      users: [{ name, user: { token: this.#token } }],
      contexts: [{ name, context: { cluster: name, user: name } }],
      "current-context": name,
    };
    writeFileSync(path, JSON.stringify(config));
    const args = [
      `--kubeconfig=${path}`,
      `--controllers=${controllers.join(",")}`,
      "--secure-port=0",
      "--leader-elect=false",
      // The default of 20 requests per second would cause no bursts.
      "--kube-api-qps=1000",
      "--kube-api-burst=1000",
    ];
    return fixture.start(args, { program: "kube-controller-manager" });
  }

  /** Sends a request, and returns the HTTP status of the response. */
  async statusOf(method: string, path: string, body?: object): Promise<number> {
    const response = await this.#fetch(method, path, body);
    await response.bytes();
    return response.status;
  }

  /** Returns the value of the first metric whose line matches `pattern`, or 0 if there is none. */
  async metric(pattern: RegExp): Promise<number> {
    const lines = (await (await this.#fetch("GET", "/metrics")).text()).split("\n");
    const line = lines.find((candidate) => pattern.test(candidate)) ?? "0";
    return Number(line.split(" ").at(-1));
  }

  /**
   * Returns the objects of a collection, and the revision at which they were read.
   *
   * @throws If the request fails.
   */
  async list(path: string): Promise<{ items: KubernetesObject[]; revision: string }> {
    const response = await this.#fetch("GET", path);
    if (!response.ok) throw new Error(`GET ${path} failed: ${await response.text()}`);
    const list = (await response.json()) as KubernetesObject & { items: KubernetesObject[] };
    return { items: list.items, revision: list.metadata.resourceVersion };
  }

  /**
   * Watches a collection for changes after `revision`. Returns an array that grows as events
   * arrive. The watch is not resumed, so the array stops growing if the API server ends the watch.
   */
  async watch(path: string, revision: string): Promise<KubernetesEvent[]> {
    const response = await this.#fetch("GET", `${path}?watch=true&resourceVersion=${revision}`);
    if (!response.ok) throw new Error(`watching ${path} failed: ${await response.text()}`);
    const events: KubernetesEvent[] = [];
    const collect = async () => {
      let rest = "";
      for await (const text of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
        const lines = (rest + text).split("\n");
        rest = lines.pop() ?? "";
        events.push(...lines.map((line) => JSON.parse(line) as KubernetesEvent));
      }
    };
    collect().catch(() => {
      // The stream fails when the test ends and kills the API server.
    });
    return events;
  }

  #fetch(method: string, path: string, body?: object): Promise<Response> {
    return fetch(`${this.#url}${path}`, {
      method,
      headers: { authorization: `Bearer ${this.#token}`, "content-type": "application/json" },
      body: body === undefined ? null : JSON.stringify(body),
      // The API server signs its own certificate.
      tls: { rejectUnauthorized: false },
    });
  }
}
