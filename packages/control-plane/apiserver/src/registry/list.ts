/**
 * Serves list requests. A list is served from the watch cache where possible, and from the store if it must reflect one
 * specific past revision:
 *
 * | resourceVersion | match               | served from                                       |
 * | --------------- | ------------------- | ------------------------------------------------- |
 * | none            |                     | the cache, once it has caught up with the store   |
 * | 0               |                     | the cache, however far it is behind the store     |
 * | N               | none, no limit      | the cache, once it has reached N                  |
 * | N               | NotOlderThan        | the cache, once it has reached N                  |
 * | N               | Exact; none + limit | the store at N                                    |
 * | (continue)      |                     | the store at the first page's revision            |
 *
 * If the first page comes from the cache, later pages come from the store. That is consistent, because the cache at
 * revision N equals the store at revision N.
 */
import { ApiError, type Resource, type Target, badRequest, expired, resourceVersionTooLarge } from '@flotilla/api';
import { errorCodeOf, unlessAborted } from '@flotilla/base';
import { CompactedError, type EtcdClient, type KeyValue, type RangeRequest, prefixRange } from '@flotilla/store-client';
import type { KindCache } from '../cache/kind-cache.ts';
import { type Version, ifDecodable, parseVersion, storedVersion, unreadableValue } from '../cache/version.ts';
import type { Freshness } from '../cache/freshness.ts';
import { cachedResource } from '../cache/cached-resource.ts';
import { servedVersions } from '../cache/served-versions.ts';
import { decodeStoreKey } from '../cache/store-watch.ts';
import { type ListOptions, checkListOptions, parseResourceVersion } from './read-options.ts';
import { type RequestContext } from './request.ts';
import { groupsOf, nextStep, runInSteps } from '../request/scheduler.ts';
import { collectionPrefix } from '../store/keys.ts';
import { type Selection, parseSelection } from './selection.ts';

export interface ListResult {
  readonly revision: number;
  /** The continue token for the next page. Empty on the last page. */
  readonly continue: string;
  /** The number of objects after this page. It is set only for a list without selectors that has more pages. */
  readonly remainingItemCount: number | undefined;
  readonly versions: readonly Version[];
}

export interface ListSources {
  readonly client: EtcdClient;
  readonly cache: KindCache;
  readonly freshness: Freshness;
}

/** Maximum number of keys in one range request to the store. */
const storePageLimit = 1_000;
/** Maximum number of values that are requested from the store at a time. */
const valuesAtOnce = 32;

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
  const versions = await servedVersions(target.kind, page.versions, context.signal);
  // Filtering after conversion can make the page shorter than its limit, which the API allows.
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
    await unlessAborted(cache.ready(), context.signal);
  }
  return cachedPage(cache, target, selected, limit, context);
}

async function cachedPage(
  cache: KindCache,
  target: Target,
  { selects, isEverything, name, nodeName }: Selection,
  limit: number,
  { signal }: RequestContext,
): Promise<ListResult> {
  const prefix = collectionPrefix(target);
  cache.checkReadable(prefix, name);
  const { revision } = cache;
  const remainingItemCount = isEverything && limit > 0 ? cache.count(prefix) - limit : undefined;
  // Read one more than the page holds: the extra object shows where the next page begins.
  const bounds = { name, nodeName, limit: limit > 0 ? limit + 1 : Infinity };
  const versions = await runInSteps(cache.select(prefix, selects, bounds), signal);
  const next = limit > 0 ? versions[limit] : undefined;
  if (!next) return { revision, continue: '', remainingItemCount: undefined, versions };
  const token = encodeContinue({ revision, start: next.key.slice(prefix.length) });
  return { revision, continue: token, remainingItemCount, versions: versions.slice(0, limit) };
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
    // A Timeout here means that the continue token's revision is in the future, because the store was restored from a
    // backup. It is treated like an expired token.
    if (!(error instanceof ApiError) || !['Expired', 'Timeout'].includes(error.reason)) throw error;
    throw expired(inconsistentPage, encodeContinue({ ...token, revision: anyRevision }));
  }
}

/**
 * Reads one page of a list at a revision of the store. It repeats range requests until the page is full, because a
 * selector may filter out most objects. The ranges return only keys and revisions, and a value is read only if the cache
 * doesn't have that revision of the object.
 */
async function storePage(
  { client, cache }: ListSources,
  target: Target,
  { selects, isEverything, name }: Selection,
  from: ContinueToken,
  limit: number,
  { signal, hold }: RequestContext,
): Promise<ListResult> {
  const prefix = collectionPrefix(target);
  const { rangeEnd } = prefixRange(prefix);
  const wanted = limit > 0 ? limit : Infinity;
  const resource = cachedResource(target.kind.resource);
  const versions: Version[] = [];
  let revision = from.revision === anyRevision ? 0 : from.revision;
  const read = (request: RangeRequest) =>
    readPage(() => client.kv.range({ ...request, revision }, { signal }), {
      requested: revision,
      current: cache.revision,
    });
  let key = prefix + from.start;
  for (;;) {
    const pageLimit = isEverything ? Math.min(storePageLimit, wanted - versions.length) : storePageLimit;
    const page = await read({ key, ...(rangeEnd && { rangeEnd }), limit: pageLimit, keysOnly: true });
    if (revision === 0) revision = page.header.revision;
    const keys = page.kvs.map((kv) => {
      const version = cache.isReady ? cache.get(decodeStoreKey(kv)) : undefined;
      return { stored: decodeStoreKey(kv), cached: version?.revision === kv.modRevision ? version : undefined };
    });
    const uncached = readVersions(
      resource,
      keys.flatMap(({ stored, cached }) => (cached ? [] : stored)),
      read,
    );
    await nextStep();
    for (const [index, { stored, cached }] of keys.entries()) {
      const version = cached ?? (await uncached.next()).value;
      if (!version && (name === undefined || stored.endsWith(`/${name}`))) throw unreadableValue(stored);
      if (version && selects(version)) {
        if (!cached) hold?.(version.bytes.length);
        versions.push(version);
      }
      key = `${stored}\0`;
      const left = page.count - index - 1;
      if (versions.length < wanted || left === 0) continue;
      const token = encodeContinue({ revision, start: key.slice(prefix.length) });
      return { revision, continue: token, remainingItemCount: isEverything ? left : undefined, versions };
    }
    if (!page.more) return { revision, continue: '', remainingItemCount: undefined, versions };
  }
}

/** Yields the object at each key, or undefined if its value can't be decoded. */
async function* readVersions(
  resource: Resource,
  keys: readonly string[],
  read: (request: RangeRequest) => Promise<{ readonly kvs: readonly KeyValue[] }>,
): AsyncGenerator<Version | undefined, undefined> {
  for (let first = 0; first < keys.length; first += valuesAtOnce) {
    const responses = await Promise.all(keys.slice(first, first + valuesAtOnce).map((key) => read({ key })));
    for (const group of groupsOf(responses, ({ kvs }) => kvs[0]?.value.length ?? 0)) {
      await nextStep();
      for (const {
        kvs: [kv],
      } of group)
        yield kv && ifDecodable(() => storedVersion(resource, decodeStoreKey(kv), kv.value, kv.modRevision));
    }
  }
}

/**
 * Runs a range request and converts revision errors to API errors.
 * @throws ApiError Expired if the revision was compacted, or Timeout with the cause ResourceVersionTooLarge if it is in
 *   the future.
 */
async function readPage<T>(read: () => Promise<T>, revisions: { requested: number; current: number }): Promise<T> {
  try {
    return await read();
  } catch (error) {
    if (error instanceof CompactedError) throw expired('The resourceVersion for the provided list is too old.');
    if (errorCodeOf(error) === 'ETCD_FUTURE_REVISION') throw resourceVersionTooLarge(revisions);
    throw error;
  }
}

/** Builds the list object for the audit log. Responses do not use this function, because it parses every item. */
export function listObject({ apiVersion, listKind: kind }: Target['kind'], { revision, versions }: ListResult): object {
  return { apiVersion, kind, metadata: { resourceVersion: String(revision) }, items: versions.map(parseVersion) };
}

// A continue token records the key at which the next page starts and the revision to read. Its format is the same as in
// Kubernetes.

/** The revision in a continue token that means "continue at the store's current revision". */
const anyRevision = -1;

interface ContinueToken {
  readonly revision: number;
  /** The first key of the next page, relative to the collection's prefix. */
  readonly start: string;
}

function encodeContinue({ revision, start }: ContinueToken): string {
  return Buffer.from(JSON.stringify({ v: 'meta.k8s.io/v1', rv: revision, start })).toString('base64url');
}

/**
 * Decodes a continue token.
 * @throws ApiError BadRequest if the token is malformed.
 */
function decodeContinue(token: string): ContinueToken {
  try {
    const { v, rv, start } = JSON.parse(Buffer.from(token, 'base64url').toString()) as Readonly<
      Record<string, unknown>
    >;
    if (v === 'meta.k8s.io/v1' && typeof rv === 'number' && Number.isSafeInteger(rv) && typeof start === 'string') {
      // `start` is appended to the collection's key prefix, so a continue token cannot address keys outside the
      // collection.
      if (rv !== 0 && rv >= anyRevision && start !== '') return { revision: rv, start };
    }
  } catch (error) {
    throw badRequest('continue key is not valid', error);
  }
  throw badRequest('continue key is not valid');
}
