/**
 * The optimistic loop of every write: compute the change from the known version, and commit if that version is still
 * the newest. Otherwise compute again from the version that the store returned. The first version may come from the
 * cache. A rejection that was computed from the cache is checked against the store before it is returned.
 */
import { type KubeObject, type Target, conflict, deepEqual, objectModified, groupResourceOf } from '@flotilla/api';
import type { EtcdClient, Operation } from '@flotilla/etcd-client';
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
  /** `put` of an equal object, and `keep`, write nothing; fences are checked all the same. */
  readonly type: 'put' | 'delete' | 'keep';
  readonly object: KubeObject;
  /** Further operations and conditions of the transaction. */
  readonly operations?: readonly Operation[];
  readonly guards?: readonly Guard[];
  /** The lease to which the written object is attached; without one the object lives until it is deleted. */
  readonly lease?: bigint;
  /** Called once, when the transaction is over. @param revision that of the store after it; undefined when nothing was written. */
  readonly over?: (revision: number | undefined) => void;
}

export interface Transacted {
  readonly type: Change['type'];
  /** The object after the write; of a delete, the last state at the revision of the deletion. */
  readonly object: KubeObject;
  /** The store's revision at which this result holds. */
  readonly revision: number;
  /** The JSON of `object`, where it is at hand. */
  readonly json?: Buffer | undefined;
}

export interface Attempt {
  readonly client: EtcdClient;
  readonly cache: KindCache;
  /** The cached object; undefined: the store is read first. Creations begin with `'nothing'`. */
  readonly known: StoredObject | 'nothing' | undefined;
  /** @throws ApiError when the write can't be done on that version; undefined stands for none. */
  compute(stored: KubeObject | undefined): Promise<Change>;
}

/** The most attempts of a write that keeps conflicting with other writes. */
const attemptsMax = 100;

/**
 * @param target its name is that of the written object, unless that is drawn by the server.
 * @throws ApiError LeaderFenced, Conflict, or whatever `compute` throws.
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
        // Only the store can show that there is nothing to do: the stored value may be in an old format.
        current = await read();
        isNewest = true;
        continue;
      }
      const key = collectionPrefix(target) + stored.object.metadata.name;
      // A dry run is the same transaction without its effects.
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

/** @param draft undefined for a deletion. */
function operationsOf(key: string, { lease = 0n, operations = [] }: Change, draft: Draft | undefined): Operation[] {
  return [draft ? { type: 'put', key, value: draft.value, lease } : { type: 'deleteRange', key }, ...operations];
}
