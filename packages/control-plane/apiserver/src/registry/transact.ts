/**
 * The optimistic concurrency loop of every write. It computes the change from a known version of the object, and
 * commits it if that version is still the latest. Otherwise it computes the change again from the version that the
 * store returned. The first attempt may use the cached version. If that attempt is rejected, it is repeated with the
 * store's version before the error is returned.
 */
import { type KubeObject, type Target, conflict, deepEqual, objectModified, groupResourceOf } from '@flotilla/api';
import type { EtcdClient, Operation } from '@flotilla/store-client';
import type { KindCache } from '../cache/kind-cache.ts';
import { type Draft, createDraft, withRevision } from '../cache/version.ts';
import { fenceGuards } from '../elections/fence.ts';
import { commitWrite } from '../store/commit.ts';
import type { Guard } from '../store/guard.ts';
import { type WriteContext } from './request.ts';
import { collectionPrefix, objectKey } from '../store/keys.ts';
import { cachedResource } from '../cache/cached-resource.ts';
import { rereadAsServed, servedObject } from '../cache/served-versions.ts';
import { type StoredObject, readStored, storedObject } from '../cache/stored-object.ts';

/** The effect of a write on the stored object. */
export interface Change {
  /**
   * The store operation. Nothing is written for `keep`, or for a `put` of an unchanged object, but the writer's fencing
   * token (proof of leadership) is still checked.
   */
  readonly type: 'put' | 'delete' | 'keep';
  readonly object: KubeObject;
  /** Additional operations to include in the transaction. */
  readonly operations?: readonly Operation[];
  readonly guards?: readonly Guard[];
  /** The lease to which the written object is attached; without one the object lives until it is deleted. */
  readonly lease?: bigint;
  /**
   * Called once when the transaction has ended.
   * @param revision the store's revision after the write, or undefined if nothing was written.
   */
  readonly over?: (revision: number | undefined) => void;
}

export interface Transacted {
  readonly type: Change['type'];
  /** The object after the write. For a delete, it is the last state with the revision of the deletion. */
  readonly object: KubeObject;
  /** The store revision at which the transaction was executed. */
  readonly revision: number;
  /** The serialized JSON of `object`, if it is already available. */
  readonly json?: Buffer | undefined;
}

export interface Attempt {
  readonly client: EtcdClient;
  readonly cache: KindCache;
  /**
   * The version to try first: the cached object, or `'nothing'` for a create. If undefined, the object is read from the
   * store first.
   */
  readonly known: StoredObject | 'nothing' | undefined;
  /**
   * Computes the change to write, based on the stored object. `stored` is undefined if the object does not exist.
   * @throws ApiError if the write cannot be applied to that version.
   */
  compute(stored: KubeObject | undefined): Promise<Change>;
}

/** Maximum number of attempts for a write that keeps conflicting with other writes. */
const attemptsMax = 100;

/**
 * Computes and commits a write, and retries if another writer changed the object in between.
 * @param target the object to write. Its name may be missing for a create, for example with `generateName`.
 * @throws ApiError LeaderFenced if the writer's fencing token (proof of leadership) is invalid, Conflict after too many
 *   attempts, or any error from `compute`.
 */
export async function transactWrite(target: Target, context: WriteContext, attempt: Attempt): Promise<Transacted> {
  const { client, cache, known, compute } = attempt;
  const { kind } = target;
  const resource = cachedResource(kind.resource);
  const read = (): Promise<StoredObject | undefined> => readStored(client, resource, objectKey(target), context.signal);

  let isNewest = known === undefined;
  let current = known === undefined ? await read() : known === 'nothing' ? undefined : known;
  for (let attempts = 0; attempts < attemptsMax; attempts++) {
    let change: Change;
    try {
      change = await compute(current && (kind.conversion ? await servedObject(kind, current.object) : current.object));
    } catch (error) {
      if (isNewest || current === undefined) throw error;
      current = await read();
      isNewest = true;
      continue;
    }
    let written: number | undefined;
    let draft: Draft | undefined;
    try {
      const stored = kind.conversion ? { ...change, object: await kind.conversion.stored(change.object) } : change;
      const isChange = changes(stored, current);
      if (current?.isOutdated === undefined && kind.conversion && !isChange) {
        // The write looks like a no-op, but the cache cannot tell whether the stored value is in an outdated format and
        // needs rewriting. So read it from the store.
        current = await read();
        isNewest = true;
        continue;
      }
      const key = collectionPrefix(target) + stored.object.metadata.name;
      // A dry run executes the same transaction with its compares, but without its write operations.
      const hasEffect = isChange && !context.dryRun;
      draft = hasEffect && stored.type === 'put' ? createDraft(resource, key, stored.object) : undefined;
      if (draft) cache.expect(draft);
      const operations = hasEffect ? operationsOf(key, change, draft) : [];
      const write = { key, expected: current?.revision ?? 0, guards: guardsOf(target, change, context), operations };
      const outcome = await commitWrite(client, write, { signal: context.signal });
      if (outcome.type === 'done') {
        if (hasEffect) written = outcome.revision;
        const left = kind.conversion ? { ...change, object: await rereadAsServed(kind, stored.object) } : change;
        const json = kind.conversion ? undefined : draft?.at(outcome.revision).bytes;
        const at = written ?? current?.revision;
        const object = at === undefined ? left.object : withRevision(left.object, at);
        return { type: left.type, object, revision: outcome.revision, json };
      }
      current = outcome.current && storedObject(resource, outcome.current);
    } finally {
      if (draft && written === undefined) cache.forget(draft);
      change.over?.(written);
    }
    isNewest = true;
  }
  throw conflict(groupResourceOf(target), target.name, objectModified);
}

function changes({ type, object }: Change, current: StoredObject | undefined): boolean {
  if (type !== 'put') return type === 'delete';
  return current?.isOutdated === true || !deepEqual(object, current?.object);
}

function guardsOf(target: Target, { object, guards = [] }: Change, context: WriteContext): readonly Guard[] {
  return [
    ...fenceGuards(context, context.fence, { resource: groupResourceOf(target), name: object.metadata.name }),
    ...guards,
  ];
}

/**
 * Returns the store operations of a change.
 * @param draft the value to put, or undefined for a deletion.
 */
function operationsOf(key: string, { lease = 0n, operations = [] }: Change, draft: Draft | undefined): Operation[] {
  return [draft ? { type: 'put', key, value: draft.value, lease } : { type: 'deleteRange', key }, ...operations];
}
