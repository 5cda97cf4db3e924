/**
 * The replicated table of cluster members. The entries inside Raft configuration changes add, update and remove
 * members, and each member publishes its own name and client URLs. The ID of a removed member can never be reused.
 *
 * The table also stores Raft's configuration as opaque bytes, so that the state and the configuration always reflect
 * the same log entry.
 */
import { assert } from '@flotilla/base';
import { etcdserverpb, fromUnsignedId, toId } from '@flotilla/wire';
import { readUint32, writeUint32 } from './encoding/bytes.ts';
import { type EntryType, type MembershipEntryType, isMembershipEntry } from './requests/entry.ts';
import type { StoreErrorCode } from './requests/errors.ts';

/** The information that the cluster stores about one member. */
export interface MemberRecord {
  /** The member's name. It is empty until the member has started. */
  readonly name: string;
  readonly peerUrls: readonly string[];
  /** The URLs on which the member serves clients. The list is empty until the member has started. */
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
}

export interface MembershipView {
  /** The current members, by member ID. */
  readonly members: ReadonlyMap<bigint, MemberRecord>;
  readonly removed: ReadonlySet<bigint>;
  /**
   * Raft's encoded configuration after the last applied configuration change, or undefined if none has been stored yet.
   */
  readonly config: Uint8Array | undefined;
}

/** A cluster's initial members. */
export interface InitialMembership {
  readonly members: readonly { readonly id: bigint; readonly peerUrls: readonly string[] }[];
  readonly config: Uint8Array;
}

export interface MembershipChanges {
  /** The changed members by ID. The value is the member's new record, or undefined if the member was removed. */
  readonly members: ReadonlyMap<bigint, MemberRecord | undefined>;
  readonly config: Uint8Array | undefined;
}

type Judged = { readonly id: bigint; readonly record: MemberRecord | undefined } | StoreErrorCode;

export class MemberTable implements MembershipView {
  readonly #members = new Map<bigint, MemberRecord>();
  readonly #removed = new Set<bigint>();
  #config: Uint8Array | undefined;
  #changed = new Map<bigint, MemberRecord | undefined>();
  #configChanged = false;

  get members(): ReadonlyMap<bigint, MemberRecord> {
    return this.#members;
  }

  get removed(): ReadonlySet<bigint> {
    return this.#removed;
  }

  get config(): Uint8Array | undefined {
    return this.#config;
  }

  /** Sets the cluster's initial members, if the state has no configuration yet. */
  seed({ members, config }: InitialMembership): void {
    if (this.#config) return;
    for (const { id, peerUrls } of members) {
      const { name = '', clientUrls = [] } = this.#members.get(id) ?? {};
      this.#put(id, { name, peerUrls, clientUrls, isLearner: false });
    }
    this.configure(config);
  }

  /** Restores the members and the configuration that were loaded from disk. */
  restore({ members, config }: MembershipChanges): void {
    for (const [id, record] of members) {
      if (record) this.#members.set(id, record);
      else this.#removed.add(id);
    }
    this.#config = config;
  }

  /**
   * Stores the name and client URLs that a member has published. Does nothing if the ID does not belong to a current
   * member.
   */
  describe({ ID, name, clientURLs }: etcdserverpb.Member): void {
    const id = BigInt.asUintN(64, toId(ID));
    const record = this.#members.get(id);
    if (record) this.#put(id, { ...record, name, clientUrls: clientURLs });
  }

  /**
   * Applies the membership entry inside a configuration change. If the change is rejected, returns an error code and
   * changes nothing.
   */
  change(type: EntryType, body: Uint8Array): StoreErrorCode | undefined {
    assert(isMembershipEntry(type), `a conf change carries an entry of type ${type}`);
    const judged = this.#judge(type, body);
    if (typeof judged === 'string') return judged;
    const { id, record } = judged;
    if (record) this.#put(id, record);
    else this.#remove(id);
    return undefined;
  }

  configure(config: Uint8Array): void {
    this.#config = config;
    this.#configChanged = true;
  }

  /** Returns the changes since the last call, or undefined if there are none. */
  takeChanges(): MembershipChanges | undefined {
    if (this.#changed.size === 0 && !this.#configChanged) return undefined;
    const changes = { members: this.#changed, config: this.#configChanged ? this.#config : undefined };
    this.#changed = new Map();
    this.#configChanged = false;
    return changes;
  }

  #judge(type: MembershipEntryType, body: Uint8Array): Judged {
    if (type === 'memberAdd') return this.#judgeAdd(body);
    const { ID } = etcdserverpb.MemberRemoveRequest.decode(body);
    const id = BigInt.asUintN(64, toId(ID));
    const record = this.#members.get(id);
    if (!record) return 'memberNotFound';
    if (type === 'memberRemove') return { id, record: undefined };
    if (type === 'memberPromote')
      return record.isLearner ? { id, record: { ...record, isLearner: false } } : 'notLearner';
    const peerUrls = etcdserverpb.MemberUpdateRequest.decode(body).peerURLs;
    return this.#isTaken(peerUrls, id) ? 'peerUrlsExist' : { id, record: { ...record, peerUrls } };
  }

  #judgeAdd(body: Uint8Array): Judged {
    const { id, peerUrls, isLearner, maxLearners } = decodeMemberAdd(body);
    if (this.#removed.has(id)) return 'memberNotFound';
    if (this.#members.has(id)) return 'memberExists';
    if (this.#isTaken(peerUrls, id)) return 'peerUrlsExist';
    const learners = [...this.#members.values()].filter((member) => member.isLearner).length;
    if (isLearner && learners >= maxLearners) return 'tooManyLearners';
    return { id, record: { name: '', peerUrls, clientUrls: [], isLearner } };
  }

  /** Returns true if a member other than `id` already uses one of the peer URLs. */
  #isTaken(urls: readonly string[], id: bigint): boolean {
    return [...this.#members].some(
      ([other, { peerUrls }]) => other !== id && peerUrls.some((url) => urls.includes(url)),
    );
  }

  #put(id: bigint, record: MemberRecord): void {
    this.#members.set(id, record);
    this.#changed.set(id, record);
  }

  #remove(id: bigint): void {
    this.#members.delete(id);
    this.#removed.add(id);
    this.#changed.set(id, undefined);
  }
}

/** The body of a `memberAdd` entry. */
export interface MemberAdd {
  readonly id: bigint;
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
  /**
   * The maximum number of learners, as configured on the proposing member. It is part of the entry, so that all members
   * make the same decision.
   */
  readonly maxLearners: number;
}

const limitBytes = 4;

/** Encodes the body of a `memberAdd` entry: `maxLearners` as a big-endian u32, followed by an etcdserverpb.Member. */
export function encodeMemberAdd({ id, peerUrls, isLearner, maxLearners }: MemberAdd): Uint8Array {
  const member = etcdserverpb.Member.encode({ ID: fromUnsignedId(id), peerURLs: [...peerUrls], isLearner }).finish();
  const body = new Uint8Array(limitBytes + member.length);
  writeUint32(body, 0, maxLearners);
  body.set(member, limitBytes);
  return body;
}

export function decodeMemberAdd(body: Uint8Array): MemberAdd {
  const { ID, peerURLs, isLearner } = etcdserverpb.Member.decode(body.subarray(limitBytes));
  return { id: BigInt.asUintN(64, toId(ID)), peerUrls: peerURLs, isLearner, maxLearners: readUint32(body, 0) };
}
