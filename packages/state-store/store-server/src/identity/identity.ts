/**
 * A data directory's identity, and the introduction with which members show theirs to each other. Both are plain JSON
 * data, with member ids in hexadecimal. `docs/internals/decisions/identity-is-in-the-data.md` explains the protocol.
 */
import type { Randomness } from '@flotilla/base';
import type { Membership } from '../cluster/membership.ts';
import { idText } from '../log/startup-errors.ts';
import type { KnownMember } from '../transport/transport.ts';

/** One life of a data directory: the member's id, a slash, and a random part. */
export type Incarnation = string;

/** One founding of a cluster. Raft's terms and indexes have a meaning only within one history. */
export interface History {
  readonly id: string;
  /** The {@link Identity.origin} of the founders. */
  readonly origin: string;
  readonly founders: readonly Incarnation[];
}

export interface ListedMember extends Omit<KnownMember, 'id'> {
  readonly id: string;
}

export interface Identity {
  readonly incarnation: Incarnation;
  /** Names the data that the directory began with, such as a snapshot and its revision bump. Empty if it had none. */
  readonly origin: string;
  /** The members at the first start, sorted by id. Later starts use them in place of the `--initial-…` flags. */
  readonly firstMembers: readonly ListedMember[];
  /** True if `firstMembers` are the cluster's initial members. */
  readonly isInitial: boolean;
  /** False if the member was started to join a cluster, or has seen that its cluster exists. */
  readonly mayFound: boolean;
  /** The member has promised to accept no proposal with a lower ballot. */
  readonly ballot: number;
  /** The last proposal to found the cluster that the member has accepted. */
  readonly proposal?: { readonly ballot: number; readonly history: History };
  /** The history to which the member is admitted. Without one, it exchanges no Raft message with any peer. */
  readonly history?: History;
  /** The incarnations that have asked to be admitted since the founding. The list only grows. */
  readonly recorded: readonly Incarnation[];
}

/** A member's durable identity, and what its applied state says about the cluster. */
export interface Introduction {
  readonly id: string;
  readonly clusterId: string;
  readonly identity: Identity;
  readonly appliedIndex: number;
  readonly revision: number;
  /** The members that have published their names, which only an admitted member can do. */
  readonly started: readonly ListedMember[];
  readonly voters: readonly string[];
  readonly votersOutgoing: readonly string[];
  /** The id of the intended recipient, if that member was removed. Its successor may listen at the same URL. */
  readonly dismisses?: string;
}

/** Returns the identity of a new data directory. The only member of a new cluster has nobody to ask, and is admitted. */
export function createIdentity(
  { self, members, isInitial }: Membership,
  { origin, mayFound, randomness }: Pick<Identity, 'origin' | 'mayFound'> & { readonly randomness: Randomness },
): Identity {
  const incarnation = `${idText(self.id)}/${randomId(randomness)}`;
  const firstMembers = members.map(toListedMember);
  const identity = { incarnation, origin, firstMembers, isInitial, mayFound, ballot: 0, recorded: [] };
  return mayFound && members.length === 1 ? foundAlone(identity, randomness) : identity;
}

/** Begins a new history with this member as its only founder. */
export function foundAlone(identity: Identity, randomness: Randomness): Identity {
  return { ...identity, history: { id: randomId(randomness), origin: '', founders: [identity.incarnation] } };
}

export function randomId(randomness: Randomness): string {
  return Buffer.from(randomness.bytes(8)).toString('hex');
}

export function toListedMember({ id, name, peerUrls, isLearner }: KnownMember): ListedMember {
  return { id: idText(id), name, peerUrls, isLearner };
}

type Check = (value: unknown) => boolean;

const isText: Check = (value) => typeof value === 'string';
const isFlag: Check = (value) => typeof value === 'boolean';
const isId: Check = (value) => typeof value === 'string' && /^[0-9a-f]{1,16}$/.test(value);
const isIncarnation: Check = (value) => typeof value === 'string' && /^[0-9a-f]{1,16}\/[0-9a-f]{16}$/.test(value);

function optional(check: Check): Check {
  return (value) => value === undefined || check(value);
}

function listOf(check: Check): Check {
  return (value) => Array.isArray(value) && value.every(check);
}

function shape<T>(fields: Record<keyof T, Check>): (value: unknown) => value is T {
  return (value): value is T =>
    typeof value === 'object' &&
    value !== null &&
    Object.entries<Check>(fields).every(([name, check]) => check(Reflect.get(value, name)));
}

const isHistory = shape<History>({ id: isId, origin: isText, founders: listOf(isIncarnation) });
const areMembers = listOf(shape<ListedMember>({ id: isId, name: isText, peerUrls: listOf(isText), isLearner: isFlag }));

export const isIdentity = shape<Identity>({
  incarnation: isIncarnation,
  origin: isText,
  firstMembers: areMembers,
  isInitial: isFlag,
  mayFound: isFlag,
  ballot: Number.isSafeInteger,
  proposal: optional(shape({ ballot: Number.isSafeInteger, history: isHistory })),
  history: optional(isHistory),
  recorded: listOf(isIncarnation),
});

export const isIntroduction = shape<Introduction>({
  id: isId,
  clusterId: isId,
  identity: isIdentity,
  appliedIndex: Number.isSafeInteger,
  revision: Number.isSafeInteger,
  started: areMembers,
  voters: listOf(isId),
  votersOutgoing: listOf(isId),
  dismisses: optional(isId),
});
