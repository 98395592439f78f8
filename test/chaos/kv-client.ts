/** Defines what the `kv` campaign needs from a client, whichever protocol the client speaks. */
import type { KvRequest, KvResponse, WatchMessage } from "./kv-history.ts";

/** The error of a call that a fault can explain. The call may or may not have taken effect. */
export class Outage extends Error {}

/** An outage after which the client has promised that the call has no effect. */
export class NotApplied extends Outage {}

/** The error of a put whose lease has expired. */
export class LeaseMissing extends Error {}

/** A client of the store. Every method can throw an `Outage`. */
export interface CampaignClient {
  /** Runs a request, and attaches the keys that it puts to `lease`, unless that is null. */
  send(
    request: KvRequest,
    timeoutMs: number,
    lease: string | null,
  ): Promise<Omit<KvResponse, "returnNs">>;
  /** Grants a lease, and returns its ID in decimal. */
  grant(ttlSeconds: number, timeoutMs: number): Promise<string>;
  /** Renews a lease. Returns false if the lease does not exist. */
  renew(lease: string, timeoutMs: number): Promise<boolean>;
  /** Reports the changes from `fromRevision` on, until the watch fails or `signal` is aborted. */
  watch(
    prefix: string,
    fromRevision: number,
    onMessage: (message: Omit<WatchMessage, "returnNs">) => void,
    signal: AbortSignal,
  ): Promise<void>;
}
