/**
 * Maintains etcd's member list, which names the nodes that have an etcd port. Only a node's own
 * server knows its URLs, so each server registers itself in the store.
 *
 * A server stays listed while its machine is down, as a member of etcd does. It leaves when its
 * node leaves the configuration, or has no URL that a client could use.
 */

import { createHash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { type Clock, sleep } from "../../../base/os/clock.ts";
import type { StoreCommand } from "../../../formats/kv/commands.ts";
import { MAX_MEMBERS, type MemberRegistration } from "../../../formats/kv/members.ts";
import type { EtcdMember } from "../../../formats/kv/messages.ts";
import type { StoreMember } from "../../store/member-registry.ts";
import type { Store } from "../../store/store.ts";
import type { StoreReplica } from "../../replica/replica.ts";
import { urlsForClient } from "./member-urls.ts";

/** The interval at which a server checks whether the member list is up to date. */
const CHECK_INTERVAL_MS = 2_000;
/** The timeout of a change to the list. It must allow for several syncs of a slow disk. */
const WRITE_TIMEOUT_MS = 30_000;
/**
 * The longest time for which a starting server waits for its registration. The wait is limited
 * because a cluster with full disks accepts no command, but must still serve reads.
 */
const START_WAIT_MS = 1_000;

/** What a server knows about itself. */
export interface ServerIdentity extends Omit<MemberRegistration, "id" | "clientUrls"> {
  /** Returns the URLs at which clients reach the server now. Empty if no client can. */
  readonly clientUrls: () => readonly string[];
  /** True if the operator has chosen the URLs with `--etcd-advertise`. */
  readonly hasAdvertisedUrls?: boolean;
}

/** The member list as one server sees it. */
export class Membership {
  /** This server's member ID, which is the same after a restart. */
  readonly id: bigint;
  /** Resolves when the server has registered itself, has failed to, or has tried for a second. */
  readonly started: Promise<void>;
  readonly #identity: ServerIdentity;
  readonly #replica: StoreReplica;
  readonly #store: Store;
  readonly #closed = new AbortController();
  /** The URLs that this server had when it last had any. */
  #lastUrls: readonly string[] = [];

  /** Registers the server in the background. */
  constructor(identity: ServerIdentity, replica: StoreReplica, clock: Clock) {
    this.id = hashToId(identity.incarnation);
    this.#identity = identity;
    this.#replica = replica;
    this.#store = replica.store;
    const firstUpdate = this.#update();
    this.started = Promise.race([firstUpdate, sleep(clock, START_WAIT_MS, this.#closed.signal)]);
    void firstUpdate.then(() => this.#run(clock));
  }

  /**
   * Returns all members, including this server, with the URLs that a client can use.
   *
   * @param serverHost - The address of this server to which the client has connected, if known.
   */
  list(serverHost: string | undefined): EtcdMember[] {
    const own = this.#describeSelf();
    const { hasAdvertisedUrls = false } = this.#identity;
    const server = { ...own, clientUrls: this.#lastUrls };
    const route = { server, serverHost, hasAdvertisedUrls };
    // A connection outlasts the certificate or the address with which it was made. Its client would
    // adopt an empty list, and would then have no server to ask again after the repair.
    const others = this.#others.filter((member) => !this.#isRemoved(member));
    const hasOtherUrls = others.some((member) => urlsForClient(member, others, route).length > 0);
    const members = [hasOtherUrls ? own : server, ...others]
      .filter((member) => !this.#isRemoved(member))
      .sort((a, b) => (a.id < b.id ? -1 : 1));
    return members.map((member) => {
      const { id, name } = member;
      const urls = urlsForClient(member, members, route);
      // A server has no address for peers, but clients expect every member to list one.
      return { id, name, clientUrls: urls, peerUrls: urls, isLearner: false };
    });
  }

  /**
   * Returns the ID of the server on the Raft leader's node, or 0 if this node knows none. If that
   * node has no etcd port, the first member stands in, because clients look the ID up in the list.
   */
  leaderId(): bigint {
    const { leaderId, members: nodes } = this.#replica.node;
    if (leaderId === null) return 0n;
    const incarnation = nodes.find(({ id }) => id === leaderId)?.incarnation;
    const { members } = this.#store;
    const leader = members.find((member) => member.incarnation === incarnation) ?? members[0];
    return leader?.id ?? this.id;
  }

  /** Stops maintaining the list. */
  close(): void {
    this.#closed.abort();
  }

  get #registered(): StoreMember | undefined {
    return this.#store.members.find(({ id }) => id === this.id);
  }

  get #others(): StoreMember[] {
    return this.#store.members.filter(({ id }) => id !== this.id);
  }

  #describeSelf(): MemberRegistration {
    const { hasAdvertisedUrls: _, clientUrls, ...fields } = this.#identity;
    const urls = [...clientUrls()];
    if (urls.length > 0) this.#lastUrls = urls;
    return { ...fields, id: this.id, clientUrls: urls };
  }

  async #run(clock: Clock): Promise<void> {
    const { signal } = this.#closed;
    for (;;) {
      await sleep(clock, CHECK_INTERVAL_MS, signal);
      if (signal.aborted) return;
      await this.#update();
    }
  }

  async #update(): Promise<void> {
    await this.#replica.tryPropose(this.#findChanges(), WRITE_TIMEOUT_MS);
  }

  /** Returns the commands that bring the list up to date. */
  #findChanges(): StoreCommand[] {
    const own = this.#describeSelf();
    const registered = this.#registered;
    if (own.clientUrls.length === 0) return registered ? [unregister(registered)] : [];
    const commands = this.#others.filter((other) => this.#isRemoved(other)).map(unregister);
    if (this.#isRegistrationDue(own) && !this.#isRemoved(own))
      commands.push({ type: "register", member: own });
    return commands;
  }

  /** The node's configuration is at least as new as every registration that it has sent. */
  #isRemoved({ incarnation }: MemberRegistration): boolean {
    return !this.#replica.node.members.some((node) => node.incarnation === incarnation);
  }

  #isRegistrationDue(own: MemberRegistration): boolean {
    const registered = this.#registered;
    if (registered === undefined) return this.#others.length < MAX_MEMBERS;
    return !isDeepStrictEqual(registered, { ...own, index: registered.index });
  }
}

/** Derives an ID from a text. It has 63 bits, because some clients parse IDs as signed integers. */
export function hashToId(text: string): bigint {
  return createHash("sha256").update(text).digest().readBigUInt64BE() >> 1n;
}

function unregister({ index }: StoreMember): StoreCommand {
  return { type: "unregister", registrationIndex: index };
}
