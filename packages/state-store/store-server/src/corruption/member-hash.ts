/**
 * Computes the hash of a member's stored data, and encodes the query and response with which members exchange it. The
 * hash is computed from the rows on disk (`StateFiles.hash`), so that it detects disk corruption.
 */
import type { Outcome, StoredHash } from '@flotilla/mvcc';
import type { StateMachine } from '../driver/state-machine.ts';
import { decodeValue, encodeValue } from '../transport/frame.ts';

export interface MemberHash {
  readonly hash: number;
  /** The last revision that the hash covers. */
  readonly revision: number;
  readonly compactRevision: number;
  /** The member's latest revision when it computed the hash. */
  readonly currentRevision: number;
}

/**
 * Hashes this member's stored data up to a revision. Returns undefined if that revision is compacted or not yet
 * reached.
 * @throws OperatingError `STATE_DAMAGED` if a row does not match its checksum.
 */
export async function hashMemberState(
  { store, state }: StateMachine,
  revision: number,
): Promise<MemberHash | undefined> {
  if (revision > store.revision) return undefined;
  const outcome: Outcome<StoredHash> = await state.hash({ upTo: revision });
  if (!outcome.ok) return undefined;
  const { revisions, compactRevision } = outcome.response;
  return { hash: revisions, revision, compactRevision, currentRevision: outcome.revision };
}

const kind = 'hash';

/** Encodes a peer query for the state hash up to a revision. */
export function hashQuestion(revision: number): Uint8Array {
  return encodeValue({ kind, revision });
}

/** Decodes a hash query and returns the requested revision. Returns undefined if the query is of another kind. */
export function readHashQuestion(question: Uint8Array): number | undefined {
  const { kind: asked, revision } = decodeValue(question);
  return asked === kind && Number.isSafeInteger(revision) ? (revision as number) : undefined;
}

/**
 * Encodes the response to a hash query. An undefined `answer` means that the requested revision is compacted or not yet
 * reached.
 */
export function encodeHashAnswer(answer: MemberHash | undefined): Uint8Array {
  return encodeValue({ ...answer });
}

/**
 * Decodes the response to a hash query. Returns undefined if the peer does not have the requested revision.
 * @throws Error if the response is malformed.
 */
export function readHashAnswer(answer: Uint8Array): MemberHash | undefined {
  const fields = decodeValue(answer);
  if (Object.keys(fields).length === 0) return undefined;
  const number = (name: keyof MemberHash): number => {
    const value = fields[name];
    if (!Number.isSafeInteger(value)) throw new Error('unrecognized response');
    return value as number;
  };
  return {
    hash: number('hash'),
    revision: number('revision'),
    compactRevision: number('compactRevision'),
    currentRevision: number('currentRevision'),
  };
}
