/** Declares the options of `startMember` and the object that it returns. */
import type { FlagValue } from './options.ts';

/** Paths of PEM files. The member reloads them when they change. */
export interface MemberTlsFiles {
  /** The CA that must have issued the certificate of the other side. */
  readonly caCert: string;
  readonly cert: string;
  readonly key: string;
}

export interface StartMemberOptions {
  /** This member's key in `peers`. */
  readonly name: string;
  /** A directory for this member alone. It is created if it does not exist. */
  readonly dataDir: string;
  /**
   * The peer URL of each member, including this one, by name: `{ a: 'https://10.0.0.1:2380' }`. The URLs of the other
   * members matter only until this member has data.
   */
  readonly peers: Readonly<Record<string, string>>;
  /** The URL at which this member serves clients, such as `https://10.0.0.1:2379`. */
  readonly clientUrl: string;
  /**
   * Lets a member without data found a new store, which consists of `peers`. Set it only for the store's first start.
   * Default: such a member waits until a running store has added it with `addMember`.
   */
  readonly bootstrap?: boolean;
  /**
   * Mutual TLS between the members, required for https peer URLs. A peer's certificate must have one of `commonNames`.
   * Leave that list empty only if the CA issues no certificates to clients.
   */
  readonly peerTls?: MemberTlsFiles & { readonly commonNames: readonly string[] };
  /** Mutual TLS with clients, for an https `clientUrl`. */
  readonly clientTls?: MemberTlsFiles;
  /** The lowest level that is logged to standard error, as lines of JSON. Default: `warn`. */
  readonly logLevel?: 'debug' | 'info' | 'warn' | 'error' | 'silent';
  /** Further etcd flags, by name and without the leading dashes: `{ 'auto-compaction-retention': '1h' }`. */
  readonly flags?: Readonly<Record<string, FlagValue>>;
  /** Cancels the start. It has no effect once `startMember` has resolved. */
  readonly signal?: AbortSignal;
}

/** One member's view of the store, which is out of date if that member is cut off from the others. */
export interface EmbeddedMemberStatus {
  /** The leader's name, or undefined if no leader is known. */
  readonly leader: string | undefined;
  /** The Raft term, which rises with each election. */
  readonly term: number;
  readonly revision: number;
  readonly members: readonly {
    /** Empty until the member has started. */
    readonly name: string;
    readonly peerUrls: readonly string[];
    readonly clientUrls: readonly string[];
    /** True while the member is joining and does not vote. */
    readonly isLearner: boolean;
  }[];
}

/** A member that runs in a worker thread. Once it has stopped, calls reject with the code `MEMBER_STOPPED`. */
export interface EmbeddedMember {
  /** The `clientUrl` of the options, with the chosen port in place of port 0. */
  readonly clientUrl: string;
  /** Resolves when the member was closed. Rejects when a failure, or its removal from the store, has stopped it. */
  readonly stopped: Promise<void>;
  status(): Promise<EmbeddedMemberStatus>;
  /**
   * Lets the member at `peerUrl` join. It votes only after it has started and caught up, so a wrong URL can't cost the
   * quorum. Does nothing if the store has such a member. Waits up to a minute for a quorum and for an earlier member to
   * finish joining, and then rejects with the code `MEMBERSHIP_CHANGE_FAILED`.
   */
  addMember(peerUrl: string): Promise<void>;
  /**
   * Removes another member for good. Rejects with the code `MEMBERSHIP_CHANGE_FAILED` if no other member has this URL, or
   * if after a minute the remaining members would still lack a quorum.
   */
  removeMember(peerUrl: string): Promise<void>;
  /** Hands the leadership over, stops the member and ends its thread. Idempotent. */
  close(): Promise<void>;
  /** Same as `close`, for use with `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}
