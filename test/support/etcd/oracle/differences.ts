/**
 * Lists every permitted difference between our server and etcd, and removes them from responses.
 * Any other difference fails the comparison. `raft help etcd` must list those that users can
 * notice.
 */
import { isDeepStrictEqual } from "node:util";
import type { Message } from "./endpoint.ts";

/** A permitted difference. */
export interface Difference {
  readonly description: string;
  /** The releases of etcd that have the difference. By default, all have it. */
  readonly versions?: RegExp;
  /**
   * Rewrites, in place, a message or any message inside it, so that both systems look the same.
   * Without this function, the comparison avoids the case, or a test of its own shows it.
   */
  readonly normalize?: (message: Message) => void;
}

/** The permitted differences. */
export const DIFFERENCES = {
  identity: {
    description: "The cluster ID, the member IDs and the term have other values.",
    normalize: (message) => {
      for (const name of ["cluster_id", "member_id", "raft_term"])
        if (name in message && message[name] !== "0") message[name] = "not zero";
    },
  },
  hash: {
    description:
      "The hashes have other values, because the two systems encode their keys differently.",
    normalize: (message) => {
      if (message["hash"] > 0) message["hash"] = "not zero";
    },
  },
  hashRevision: {
    description: "HashKV names the last revision that it includes, as etcd does since 3.6.",
    versions: /^3\.[45]\./,
    normalize: (message) => void delete message["hash_revision"],
  },
  hashAtCompaction: {
    description:
      "HashKV at the compaction revision covers what is retained. etcd 3.4.23 rejects it, and " +
      "3.5.30 returns the hash from before the compaction.",
  },
  lostContender: {
    description:
      "A waiting Lock or Campaign fails as soon as its key is deleted. etcd keeps waiting.",
  },
  chosenLeaseId: {
    description: "A lease that is granted without an ID gets another positive ID.",
  },
  remainingTtl: {
    description: "The remaining TTL of a lease depends on the clock of the server.",
    normalize: (message) => {
      const elapsedSeconds = Number(message["grantedTTL"]) - Number(message["TTL"]);
      if (elapsedSeconds >= 0 && elapsedSeconds < 300) message["TTL"] = "nearly all";
    },
  },
  leaseOrder: {
    description: "The leases, and the keys of a lease, are listed in another order.",
    normalize: (message) => {
      (message["keys"] as string[] | undefined)?.sort();
      (message["leases"] as Message[] | undefined)?.sort((a, b) => (a["ID"] < b["ID"] ? -1 : 1));
    },
  },
  sortTies: {
    description: "Keys that are equal in the sort target are in key order. In etcd, only up to 12.",
  },
  eventBatches: {
    description: "Events are divided among responses and fragments at other points.",
  },
  periodicProgress: {
    description: "Periodic progress notifications are sent at another interval.",
  },
  delayedProgress: {
    description: "A progress request waits for watches that are catching up. etcd drops it.",
  },
  quietWatch: {
    description: "A watch can start at a compacted revision if it has missed no event.",
  },
  compactedWatchId: {
    description:
      "A watch that has ended with the 'compacted' error frees its ID. In etcd, it keeps the ID " +
      "and suppresses progress responses until the client cancels it.",
  },
  jsonErrorField: {
    description:
      "A JSON error repeats its message in the field `error`, as in etcd's own builds of 3.4 and " +
      "3.5. Debian's build of 3.5 has a newer gateway, which omits the field.",
    versions: /^3\.5\./,
    normalize: (message) => {
      if ("code" in message && message["error"] === message["message"]) delete message["error"];
    },
  },
  earlyProgress: {
    description: "etcd 3.4.23 responds to every progress request, even ahead of the events.",
    versions: /^3\.4\./,
  },
  negativeStart: {
    description: "etcd 3.4.23 accepts a watch with a negative start revision.",
    versions: /^3\.4\./,
  },
  preconditionStatus: {
    description: "The gateway of etcd 3.4.23 reports a failed precondition with status 412.",
    versions: /^3\.4\./,
    normalize: (message) => {
      if (message["status"] === 412) message["status"] = 400;
    },
  },
  nestedOperations: {
    description:
      "All nested transactions share the limit of 128 operations, even in both branches.",
  },
  transactionCost: {
    description:
      "The ranges of one transaction may cover 500,000 keys, or three times a larger store.",
  },
  compactedResult: {
    description: "A compaction can overtake the large result of a write, which is then lost.",
  },
  conditionsOnly: {
    description: "A transaction without operations is linearizable. In etcd, it may be stale.",
  },
  malformedJson: {
    description: "The error for malformed JSON has the same HTTP status, but another text.",
  },
  unknownSortTarget: {
    description: "An unknown sort target is rejected. etcd crashes.",
  },
  updateOfDeletedKey: {
    description:
      "A put with ignore_value or ignore_lease fails with 'key not found' if its transaction has " +
      "deleted the key. etcd crashes.",
  },
} as const satisfies Record<string, Difference>;

/** Knows which differences are permitted for one release of etcd. */
export class PermittedDifferences {
  readonly #differences: readonly Difference[];

  /** @param version - The version of etcd, such as `3.5.30`. */
  constructor(version: string) {
    const all: Difference[] = Object.values(DIFFERENCES);
    this.#differences = all.filter(({ versions }) => versions?.test(version) ?? true);
  }

  /** Returns true if the release has the difference. */
  has(name: keyof typeof DIFFERENCES): boolean {
    return this.#differences.includes(DIFFERENCES[name]);
  }

  /** Returns true if two values differ only in permitted ways. Rewrites both. */
  areEquivalent(expected: unknown, actual: unknown): boolean {
    this.#normalize(expected);
    this.#normalize(actual);
    return isDeepStrictEqual(expected, actual);
  }

  #normalize(value: unknown): void {
    if (typeof value !== "object" || value === null) return;
    if (!Array.isArray(value)) for (const { normalize } of this.#differences) normalize?.(value);
    for (const field of Object.values(value)) this.#normalize(field);
  }
}
