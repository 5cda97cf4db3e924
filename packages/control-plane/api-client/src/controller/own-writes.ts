/**
 * Waits until a controller's caches reflect the writes of a reconcile.
 *
 * The response to most writes has the resourceVersion that the cache must reach. In the other cases (a deletion, a
 * subresource such as `scale`, a lost response, a cache with a field selector) the object is listed with the cache's
 * own selectors, which needs no further permission. No watch is restarted, and nothing is written into a cache.
 */
import { type KubeObject, matchesLabels, parseLabelSelector } from '@flotilla/api';
import { errorMessageOf, isRecord, unlessAborted, withAnySignal, retry } from '@flotilla/base';
import type { InNamespace, ObjectName } from '../client/client.ts';
import { nameKey, nameSelector } from '../client/keys.ts';
import type { Informer } from '../informer/informer.ts';
import { asObject } from '../transport/json.ts';
import type { ResourceRef, Selectors } from '../transport/transport.ts';
import type { WriteLog } from './reconcile-client.ts';
import type { ControllerTerm } from './term.ts';

/** An informer, with the part of its collection that it watches. */
export interface ScopedCache extends Selectors, InNamespace {
  readonly informer: Informer<KubeObject>;
}

/** Says whether an object belongs in a cache as of a revision. */
interface Expectation {
  readonly revision: number;
  readonly isSelected: boolean;
}

type WaitContext = Pick<ControllerTerm, 'client' | 'clock' | 'logger' | 'signal'>;

/** The limit is longer than it takes to notice and replace a dead watch. */
const waitMaxMs = 60_000;

/** Resolves when the caches have seen the writes, after `waitMaxMs`, or when the term ends. Never rejects. */
export async function untilCached(
  writes: WriteLog,
  caches: readonly ScopedCache[],
  context: WaitContext,
): Promise<void> {
  const expired = new AbortController();
  const timer = context.clock.after(waitMaxMs, () => expired.abort());
  const waitForAll = async (signal: AbortSignal): Promise<void> => {
    for (const pending of writes) {
      const write = await unlessAborted(pending, signal);
      if (!write?.ref.name) continue;
      const at = { namespace: write.ref.namespace, name: write.ref.name };
      const key = nameKey(at);
      for (const cache of caches.filter((one) => covers(one, write.ref))) {
        const { informer } = cache;
        const { revision, isSelected } =
          expectFromResponse(cache, write.response) ?? (await expectFromList(cache, at, { ...context, signal }));
        await informer.waitUntil(() => informer.revision >= revision || (!isSelected && !informer.get(key)), signal);
      }
    }
  };
  try {
    await withAnySignal([context.signal, expired.signal], waitForAll);
  } catch (error) {
    if (context.signal.aborted) return;
    context.logger.warn(
      'the caches have not seen the writes of the last reconcile; the next one may read stale objects',
      {
        reason: errorMessageOf(error),
      },
    );
  } finally {
    timer.cancel();
  }
}

function covers({ informer: { type }, namespace }: ScopedCache, ref: ResourceRef): boolean {
  if (type.group !== ref.group || type.plural !== ref.resource) return false;
  return !type.namespaced || !namespace || namespace === ref.namespace;
}

function expectFromResponse(cache: ScopedCache, response: unknown): Expectation | undefined {
  if (cache.fieldSelector || !isRecord(response) || response['kind'] !== cache.informer.type.kind) return undefined;
  const { resourceVersion, labels, deletionTimestamp } = asObject(response).metadata;
  // Removing the last finalizer deletes the object, but the response does not have the revision of that deletion.
  if (deletionTimestamp !== undefined) return undefined;
  const isSelected = matchesLabels(parseLabelSelector(cache.labelSelector ?? ''), labels);
  return { revision: Number(resourceVersion), isSelected };
}

async function expectFromList(cache: ScopedCache, at: ObjectName, context: WaitContext): Promise<Expectation> {
  const { client, clock, signal } = context;
  const byName = nameSelector(at.name);
  const fieldSelector = cache.fieldSelector ? `${byName},${cache.fieldSelector}` : byName;
  const request = { namespace: at.namespace, labelSelector: cache.labelSelector, fieldSelector, signal };
  const list = () => client.resource(cache.informer.type).list(request);
  const { items, resourceVersion } = await retry(list, { clock, signal, backoff: 1000 });
  return { revision: Number(items[0]?.metadata.resourceVersion ?? resourceVersion), isSelected: items.length > 0 };
}
