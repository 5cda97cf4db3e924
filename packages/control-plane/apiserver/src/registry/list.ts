/**
 * Lists. From the cache where it can answer, from the store where a list must be of one past revision:
 *
 * | resourceVersion | match               | answered from                                     |
 * | --------------- | ------------------- | ------------------------------------------------- |
 * | none            |                     | the cache, once it is as new as the request       |
 * | 0               |                     | the cache as it is                                |
 * | N               | none, no limit      | the cache, once it is at N                        |
 * | N               | NotOlderThan        | the cache, once it is at N                        |
 * | N               | Exact; none + limit | the store at N                                    |
 * | (continue)      |                     | the store at the first page's revision            |
 *
 * A first page that the cache cuts off goes on in the store: the cache at revision N is the store at N.
 */
import { ApiError, type Target, badRequest, expired, resourceVersionTooLarge } from '@flotilla/api';
import { errorCodeOf } from '@flotilla/base';
import { CompactedError, type EtcdClient, prefixRange } from '@flotilla/etcd-client';
import type { Selects } from '../cache/cache-event.ts';
import type { KindCache } from '../cache/kind-cache.ts';
import { type Version, ifDecodable, parseVersion, storedVersion } from '../cache/version.ts';
import type { Freshness } from '../cache/freshness.ts';
import { cachedResource } from '../cache/cached-resource.ts';
import { servedVersions } from '../cache/served-versions.ts';
import { type ListOptions, checkListOptions, parseResourceVersion } from './read-options.ts';
import { type RequestContext } from './request.ts';
import { collectionPrefix } from '../store/keys.ts';
import { type Selection, parseSelection } from './selection.ts';

export interface ListResult {
  readonly revision: number;
  /** Empty on the last page. */
  readonly continue: string;
  /** Known only for pages without selectors. */
  readonly remainingItemCount: number | undefined;
  readonly versions: readonly Version[];
}

export interface ListSources {
  readonly client: EtcdClient;
  readonly cache: KindCache;
  readonly freshness: Freshness;
}

/** The largest page that is read from the store at once. */
const storePageLimit = 1_000;

const inconsistentPage =
  'The provided continue parameter is too old to display a consistent list result. You can start a new list without the continue parameter, or use the continue token in this response to retrieve the remainder of the results. Continuing with the provided token results in an inconsistent list - objects that were created, modified, or deleted between the time the first chunk was returned and now may show up in the list.';

export async function listObjects(
  sources: ListSources,
  target: Target,
  options: ListOptions,
  context: RequestContext,
): Promise<ListResult> {
  checkListOptions(options);
  const selected = parseSelection(target.kind, options.labelSelector, options.fieldSelector);
  const page = await unconvertedPage(sources, target, selected, options, context);
  const versions = await servedVersions(target.kind, page.versions);
  // Such a page may be shorter than its limit, as the API allows.
  return { ...page, versions: selected.selectsConverted ? versions.filter(selected.selectsConverted) : versions };
}

async function unconvertedPage(
  sources: ListSources,
  target: Target,
  selected: Selection,
  options: ListOptions,
  context: RequestContext,
): Promise<ListResult> {
  const revision = parseResourceVersion(options.resourceVersion);
  const { limit } = options;
  if (options.continue !== '')
    return continuedPage(sources, target, selected, decodeContinue(options.continue), limit, context);

  const { cache, freshness } = sources;
  const exact = options.resourceVersionMatch === 'Exact' || (options.resourceVersionMatch === '' && limit > 0);
  if (revision !== undefined && revision > 0 && exact) {
    return storePage(sources, target, selected, { revision, start: '' }, limit, context);
  }
  if (revision === undefined) {
    const isNew = await freshness.newest(cache, context.signal);
    if (!isNew) return storePage(sources, target, selected, { revision: anyRevision, start: '' }, limit, context);
  } else if (revision > 0) {
    await freshness.notOlderThan(cache, revision, context.signal);
  } else {
    await cache.ready();
  }
  return cachedPage(cache, target, selected, limit);
}

function cachedPage(
  cache: KindCache,
  target: Target,
  { selects, isEverything, name, nodeName }: Selection,
  limit: number,
): ListResult {
  const prefix = collectionPrefix(target);
  const { revision } = cache;
  // Read one more than the page holds: the extra object shows where the next page begins.
  const versions = isOneKey(target, name)
    ? present(cache, prefix + name, selects)
    : cache.list(prefix, selects, { nodeName, limit: limit > 0 ? limit + 1 : Infinity });
  const next = limit > 0 ? versions[limit] : undefined;
  if (!next) return { revision, continue: '', remainingItemCount: undefined, versions };
  return {
    revision,
    continue: encodeContinue({ revision, start: next.key.slice(prefix.length) }),
    remainingItemCount: isEverything ? cache.count(prefix) - limit : undefined,
    versions: versions.slice(0, limit),
  };
}

/** Whether a name and the collection's path make the key of one object. */
function isOneKey({ kind, namespace }: Target, name: string | undefined): name is string {
  return name !== undefined && (!kind.namespaced || namespace !== '');
}

function present(cache: KindCache, key: string, selects: Selects): Version[] {
  const version = cache.get(key);
  return version && selects(version) ? [version] : [];
}

async function continuedPage(
  sources: ListSources,
  target: Target,
  selected: Selection,
  token: ContinueToken,
  limit: number,
  context: RequestContext,
): Promise<ListResult> {
  try {
    return await storePage(sources, target, selected, token, limit, context);
  } catch (error) {
    // A revision in the future means that the store was restored from a backup since.
    if (!(error instanceof ApiError) || !['Expired', 'Timeout'].includes(error.reason)) throw error;
    throw expired(inconsistentPage, encodeContinue({ ...token, revision: anyRevision }));
  }
}

/** Reads on until the page is full: a selector may drop most of what the store returns. */
async function storePage(
  { client, cache }: ListSources,
  target: Target,
  { selects, isEverything }: Selection,
  from: ContinueToken,
  limit: number,
  { signal }: RequestContext,
): Promise<ListResult> {
  const prefix = collectionPrefix(target);
  const { rangeEnd } = prefixRange(prefix);
  const wanted = limit > 0 ? limit : Infinity;
  const resource = cachedResource(target.kind.resource);
  const versions: Version[] = [];
  let revision = from.revision === anyRevision ? 0 : from.revision;
  let key = prefix + from.start;
  for (;;) {
    const request = { key, ...(rangeEnd && { rangeEnd }), revision, limit: Math.min(storePageLimit, wanted) };
    const page = await readPage(() => client.kv.range(request, { signal }), {
      requested: revision,
      current: cache.revision,
    });
    if (revision === 0) revision = page.header.revision;
    for (const [index, kv] of page.kvs.entries()) {
      const stored = Buffer.from(kv.key).toString();
      const version = ifDecodable(() => storedVersion(resource, stored, kv.value, kv.modRevision));
      if (version && selects(version)) versions.push(version);
      key = `${stored}\0`;
      const left = page.count - index - 1;
      if (versions.length < wanted || left === 0) continue;
      const token = encodeContinue({ revision, start: key.slice(prefix.length) });
      return { revision, continue: token, remainingItemCount: isEverything ? left : undefined, versions };
    }
    if (!page.more) return { revision, continue: '', remainingItemCount: undefined, versions };
  }
}

/** @throws ApiError Expired, or Timeout with cause ResourceVersionTooLarge. */
async function readPage<T>(read: () => Promise<T>, revisions: { requested: number; current: number }): Promise<T> {
  try {
    return await read();
  } catch (error) {
    if (error instanceof CompactedError) throw expired('The resourceVersion for the provided list is too old.');
    if (errorCodeOf(error) === 'ETCD_FUTURE_REVISION') throw resourceVersionTooLarge(revisions);
    throw error;
  }
}

/** A list as one object. That parses each of its items, which no answer needs: it is for the audit log. */
export function listObject({ apiVersion, listKind: kind }: Target['kind'], { revision, versions }: ListResult): object {
  return { apiVersion, kind, metadata: { resourceVersion: String(revision) }, items: versions.map(parseVersion) };
}

// The token of a paged list's next page: where to go on, and in which snapshot. Kubernetes' own form.

/** The revision of a token that continues with the present state. */
const anyRevision = -1;

interface ContinueToken {
  readonly revision: number;
  /** The first key of the next page, relative to the collection's prefix. */
  readonly start: string;
}

function encodeContinue({ revision, start }: ContinueToken): string {
  return Buffer.from(JSON.stringify({ v: 'meta.k8s.io/v1', rv: revision, start })).toString('base64url');
}

/** @throws ApiError BadRequest for anything that this server did not make. */
function decodeContinue(token: string): ContinueToken {
  try {
    const { v, rv, start } = JSON.parse(Buffer.from(token, 'base64url').toString()) as Readonly<
      Record<string, unknown>
    >;
    if (v === 'meta.k8s.io/v1' && typeof rv === 'number' && Number.isSafeInteger(rv) && typeof start === 'string') {
      // Keys go up from the prefix: a token must not lead out of its collection.
      if (rv !== 0 && rv >= anyRevision && start !== '') return { revision: rv, start };
    }
  } catch (error) {
    throw badRequest('continue key is not valid', error);
  }
  throw badRequest('continue key is not valid');
}
