/** Keeps one service of `raft up` running for as long as it is needed, and reports its state. */

import type { ChildProcess } from "node:child_process";
import { messageOf } from "../base/text.ts";
import { type Clock, sleep } from "../base/os/clock.ts";
import { type ServiceReport, toReportText } from "../formats/status-report.ts";
import { type ProcessListener, ServiceProcess } from "./process.ts";
import { type ServiceStatus, servingAt } from "./service.ts";

/** The delay before a restart starts at this minimum and doubles after each exit. */
const MIN_RESTART_DELAY_MS = 100;
/**
 * The longest delay before a service that has exited is restarted. It is short for the key-value
 * store, because the node serves neither `client.kv` nor its etcd port without that service.
 */
const MAX_RESTART_DELAY_MS = { store: 2_000, http: 10_000, ui: 10_000 } as const;
/** The maximum time for which the node delays its "ready" message while a service starts. */
const START_TIMEOUT_MS = 5_000;

const UNRESPONSIVE_PROBLEM =
  "its process does not respond\nIt may be busy. If it hangs, the node restarts it automatically.";

/** The settings and callbacks of a {@link ServiceHost}. */
export interface HostOptions extends ProcessListener {
  readonly kind: ServiceReport["kind"];
  /** The URL to report while no process runs, or null if it is unknown or there is none. */
  readonly address: string | null;
  /**
   * Starts a process that calls `runService`, with `SERVICE_STDIO`. If it throws, the host tries
   * again later.
   */
  readonly spawn: () => ChildProcess;
  /** Reports whether the service should run now. By default, it always runs. */
  readonly isNeeded?: (() => boolean) | undefined;
  /**
   * Called after each exit that the host has not asked for, with a text such as "exited with code
   * 8". Returns the problem to report until the service has started again.
   */
  readonly explainExit: (outcome: string) => string;
}

/** Starts the processes of one service, one after another, until `stop` is called. */
export class ServiceHost {
  /** Resolves when the service has started, has failed or is not needed, or else after 5 s. */
  readonly started: Promise<void>;
  readonly #options: HostOptions;
  readonly #clock: Clock;
  readonly #firstAttempt = new AbortController();
  /**
   * The task that keeps the service running, or null while the service is not needed. Aborting
   * `demand` ends the task.
   */
  #period: { readonly demand: AbortController; readonly ended: Promise<void> } | null = null;
  #process: ServiceProcess | null = null;
  /**
   * The reason why the service's process last exited, or null if it has not exited since the
   * service became needed.
   */
  #problem: string | null = null;
  #restarts = 0;
  #isStopped = false;

  constructor(options: HostOptions, clock: Clock) {
    this.#options = options;
    this.#clock = clock;
    this.started = sleep(clock, START_TIMEOUT_MS, this.#firstAttempt.signal);
    this.checkDemand();
    if (this.#period === null) this.#firstAttempt.abort();
  }

  /** Returns the state of the service, or null if the service is not needed. */
  report(): ServiceReport | null {
    if (this.#period === null || this.#period.demand.signal.aborted) return null;
    const { kind, address } = this.#options;
    const problem = this.#problem;
    const state = problem === null ? "starting" : "down";
    const absent: ServiceStatus = { ...servingAt(address), state, problem };
    const { requests: _, ...status } = this.#process?.status ?? absent;
    const report = { kind, ...status, restarts: this.#restarts };
    // A process that starts or loads is expected to be busy, and its state already shows that.
    const isLoading = status.state === "starting" || status.state === "loading";
    if (this.#process?.isUnresponsive !== true || isLoading) return report;
    return {
      ...report,
      state: "down",
      problem: status.problem ?? UNRESPONSIVE_PROBLEM,
      store: null,
    };
  }

  /** Returns the statistics of the current process as of its last probe, if it keeps any. */
  requests(): ServiceStatus["requests"] {
    return this.#process?.status?.requests ?? [];
  }

  /** Tells the running process, if any, that the result of `clusterKey` has changed. */
  handleKeyChange(): void {
    this.#process?.handleKeyChange();
  }

  /** Lets the service respond to its pending requests, and resolves when it has exited. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#firstAttempt.abort();
    this.#period?.demand.abort();
    await this.#period?.ended;
  }

  /** Starts the service if it is needed. Call it whenever `isNeeded` may have become true. */
  checkDemand(): void {
    if (this.#isStopped || this.#period !== null || this.#options.isNeeded?.() === false) return;
    const demand = new AbortController();
    demand.signal.addEventListener("abort", () => void this.#process?.stop());
    const ended = this.#supervise(demand.signal).then(() => {
      this.#period = null;
      this.#problem = null;
    });
    this.#period = { demand, ended };
  }

  async #supervise(signal: AbortSignal): Promise<void> {
    const clock = this.#clock;
    const maxDelayMs = MAX_RESTART_DELAY_MS[this.#options.kind];
    for (let delayMs = MIN_RESTART_DELAY_MS; !signal.aborted; delayMs *= 2) {
      const startedMs = clock.monotonicMs();
      const outcome = await this.#runProcess();
      if (signal.aborted) return;
      this.#problem = toReportText(this.#options.explainExit(outcome));
      this.#restarts++;
      this.#firstAttempt.abort();
      const wasStable = clock.monotonicMs() - startedMs > maxDelayMs;
      delayMs = wasStable ? MIN_RESTART_DELAY_MS : Math.min(delayMs, maxDelayMs);
      await sleep(clock, delayMs, signal);
    }
  }

  /** Runs one process, and resolves with a description of how it has ended. */
  async #runProcess(): Promise<string> {
    const options = this.#options;
    const onStarted = (): void => {
      options.onStarted();
      this.#firstAttempt.abort();
    };
    try {
      this.#process = new ServiceProcess(options.spawn(), this.#clock, { ...options, onStarted });
      return await this.#process.exited;
    } catch (error) {
      return `failed to start: ${messageOf(error)}`;
    } finally {
      this.#process = null;
    }
  }
}
