/**
 * Tracks the aggregated APIs, which are the group versions that this API server proxies to other servers. Each API
 * server watches the APIServices and checks their backends itself, every 30 seconds and whenever a Service or its
 * endpoints change. It writes the result to the APIService's `Available` condition.
 */
import {
  type APIService,
  apiServices,
  findAvailableCondition,
  deepEqual,
  endpointSlices,
  localAvailability,
  services,
} from '@flotilla/api';
import {
  type Clock,
  type Logger,
  type NextRound,
  type Randomness,
  type TaskGroup,
  createBackoff,
  createTtlCache,
  errorMessageOf,
} from '@flotilla/base';
import { type Metrics, buildGauge } from '@flotilla/base/metrics';
import { type StoreWatch, repeatOnChanges } from '../cache/store-watch.ts';
import { type WriteAvailability, availabilityWriter } from './availability-writer.ts';
import type { PublishedElsewhere } from './merged-openapi-v2.ts';
import type { Registry } from '../registry/registry.ts';
import type { WriteContext } from '../registry/request.ts';
import { type AggregatedVersion, type ApiView, emptyView } from './api-view.ts';
import { checkAvailability, groupVersionPath } from './availability.ts';
import { type AggregationNetwork, type ServerAccess, serverAccess } from './server-access.ts';

export interface AggregatedApi {
  readonly access: ServerAccess;
  /**
   * True if the APIService is marked `Available`, or if the backend passed this API server's last check. If only the
   * shared condition counted, one API server that cannot reach the backend would disable the API on all API servers.
   */
  readonly isAvailable: boolean;
  /**
   * Returns true if the backend's discovery document lists the resource and, unless `subresource` is empty, the
   * subresource.
   */
  lists(asked: { readonly resource: string; readonly subresource: string }): boolean;
}

export interface AggregatedApis {
  readonly view: ApiView;
  /** Finds an API by the name of its APIService; undefined for an API that this server serves itself. */
  find(name: string): AggregatedApi | undefined;
  /** Returns the OpenAPI v2 documents of the aggregated servers that respond. The result is cached for 30 seconds. */
  published(): Promise<readonly PublishedElsewhere[]>;
  /** Resolves once the APIServices that existed at startup have been loaded. */
  readonly complete: Promise<void>;
  run(context: WriteContext): Promise<void>;
}

export interface AggregationOptions {
  readonly registry: Registry;
  readonly storeWatch: StoreWatch;
  readonly network: AggregationNetwork;
  readonly tasks: TaskGroup;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  readonly metrics: Metrics;
}

/** An aggregated server. It is tracked until its APIService names another server or is deleted. */
interface Followed {
  api: APIService;
  readonly access: ServerAccess;
  readonly end: AbortController;
  version: AggregatedVersion;
}

/**
 * Interval between periodic lists of the APIServices. A watch reports changes, so the periodic list only serves to
 * recover from errors.
 */
const listEveryMs = 300_000;
const examineEveryMs = 30_000;
/** How long the OpenAPI documents of aggregated servers are cached. */
const publishedMs = 30_000;
const nothing: readonly PublishedElsewhere[] = [];

export function createAggregatedApis(options: AggregationOptions): AggregatedApis {
  const { storeWatch, network, tasks, clock, logger, metrics } = options;
  const followed = new Map<string, Followed>();
  let view = emptyView;
  let announce = (): void => undefined;
  const complete = new Promise<void>((resolve) => {
    announce = resolve;
  });

  const writeAvailability = availabilityWriter(options);
  metrics.collect(() => {
    const samples = [...view.priorities.keys()].map((name) => {
      const one = followed.get(name);
      return { labels: { name }, value: one && !isAvailable(one) ? 1 : 0 };
    });
    return [buildGauge('aggregator_unavailable_apiservice', '1 if the APIService is unavailable.', samples)];
  });

  const show = (priorities: ApiView['priorities']): void => {
    const next = { priorities, aggregated: [...followed.values()].map(({ version }) => version) };
    const isSame =
      deepEqual([...next.priorities], [...view.priorities]) &&
      next.aggregated.length === view.aggregated.length &&
      next.aggregated.every((version, index) => version === view.aggregated[index]);
    if (!isSame) view = next;
  };

  const examiner = { ...options, writeAvailability, onVersionChanged: () => show(view.priorities) };

  const take = (all: readonly APIService[], context: WriteContext): void => {
    const remote = new Map(all.filter(({ spec }) => spec.service).map((api) => [api.metadata.name, api]));
    for (const [name, { api, end, access }] of followed) {
      if (deepEqual(remote.get(name)?.spec, api.spec)) continue;
      end.abort();
      access.close();
      followed.delete(name);
    }
    for (const [name, api] of remote) {
      const known = followed.get(name);
      if (known) known.api = api;
      else begin(api, context);
    }
    show(listPriorities(all));
  };

  const begin = (api: APIService, context: WriteContext): void => {
    const { group = '', version = '' } = api.spec;
    const one: Followed = {
      api,
      access: serverAccess(api.spec, network),
      end: new AbortController(),
      version: { group, version, resources: [], openApiUrl: undefined, isCurrent: false },
    };
    followed.set(api.metadata.name, one);
    const signal = AbortSignal.any([context.signal, one.end.signal]);
    tasks.run(`availability check of ${api.metadata.name}`, () => follow(examiner, one, { ...context, signal }));
  };

  const publications = createTtlCache<readonly PublishedElsewhere[]>({ clock, capacity: 1, ttlMs: () => publishedMs });

  return {
    async published() {
      return followed.size === 0
        ? nothing
        : publications.get('', () => fetchOpenApiDocuments(followed.values(), logger));
    },
    get view() {
      return view;
    },
    complete,
    find(name) {
      if (followed.size === 0) return undefined;
      const one = followed.get(name);
      return one && describeApi(one);
    },
    async run(context) {
      const sync = async (): Promise<void> => {
        const all = await network.reader.list(apiServices);
        take(all, context);
        announce();
        const local = all.filter((api) => !api.spec.service && findAvailableCondition(api)?.reason !== 'Local');
        for (const api of local) await writeAvailability(api, localAvailability(undefined), context);
      };
      const warning = { logger, message: 'failed to sync APIServices' };
      const prefixes = [apiServices.resource.storagePrefix];
      await repeatOnChanges(sync, {
        storeWatch,
        prefixes,
        clock,
        signal: context.signal,
        periodMs: listEveryMs,
        backoff: 1_000,
        warning,
      });
      for (const { access } of followed.values()) access.close();
    },
  };
}

interface Examiner extends AggregationOptions {
  readonly writeAvailability: WriteAvailability;
  /** Called after the `version` (the discovery data) of an aggregated server has changed. */
  readonly onVersionChanged: () => void;
}

/**
 * Checks the availability of one aggregated server periodically, and whenever a Service or EndpointSlice in its
 * namespace changes, until the signal is aborted.
 */
async function follow(examiner: Examiner, one: Followed, context: WriteContext): Promise<void> {
  const { storeWatch, network, clock, randomness, logger, writeAvailability, onVersionChanged } = examiner;
  const { signal } = context;
  const delays = { initialMs: 100, maxMs: examineEveryMs };
  const whileUnavailable = createBackoff(delays, randomness);
  const examine = async (): Promise<NextRound> => {
    const { verdict, resources, openApiUrl } = await checkAvailability(one.api, one.access, network.reader);
    if (signal.aborted) return 'stop';
    const isCurrent = resources !== undefined;
    const next = { ...one.version, isCurrent, ...(resources && { resources, openApiUrl }) };
    if (!deepEqual(next, one.version)) {
      one.version = next;
      onVersionChanged();
    }
    await writeAvailability(one.api, verdict, context);
    if (isCurrent) whileUnavailable.reset();
    return { delayMs: isCurrent ? examineEveryMs : whileUnavailable.nextMs() };
  };
  const { namespace = '' } = one.api.spec.service ?? {};
  const prefixes = [services, endpointSlices].map(({ resource }) => `${resource.storagePrefix}${namespace}/`);
  const fields = { apiService: one.api.metadata.name };
  const warning = { logger, message: 'failed to check the availability of an APIService', fields };
  await repeatOnChanges(examine, {
    storeWatch,
    prefixes,
    clock,
    randomness,
    signal,
    periodMs: examineEveryMs,
    backoff: delays,
    warning,
  });
}

/**
 * Fetches the OpenAPI v2 document of each available aggregated server. A server that backs several APIServices is
 * queried only once.
 */
async function fetchOpenApiDocuments(
  followed: Iterable<Followed>,
  logger: Logger,
): Promise<readonly PublishedElsewhere[]> {
  const servers = new Map<string, { readonly access: ServerAccess; readonly roots: string[] }>();
  for (const { access, version } of followed) {
    if (!version.isCurrent) continue;
    const address = `${access.host}:${access.port}`;
    const server = servers.get(address) ?? { access, roots: [] };
    server.roots.push(groupVersionPath(version));
    servers.set(address, server);
  }
  const documents = [...servers.values()].map(async ({ access, roots }) => {
    try {
      return [{ document: await access.ask('/openapi/v2'), roots }];
    } catch (error) {
      logger.warn('failed to fetch the OpenAPI spec of an APIService', {
        host: access.host,
        error: errorMessageOf(error),
      });
      return [];
    }
  });
  return (await Promise.all(documents)).flat();
}

function listPriorities(all: readonly APIService[]): ApiView['priorities'] {
  return new Map(
    all.map(({ metadata, spec }) => [
      metadata.name,
      { group: spec.groupPriorityMinimum, version: spec.versionPriority },
    ]),
  );
}

function describeApi(one: Followed): AggregatedApi {
  return {
    access: one.access,
    isAvailable: one.version.isCurrent || isAvailable(one),
    lists: (asked) => lists(one.version, asked),
  };
}

function isAvailable({ api }: Followed): boolean {
  return findAvailableCondition(api)?.status === 'True';
}

function lists({ resources }: AggregatedVersion, asked: Parameters<AggregatedApi['lists']>[0]): boolean {
  const listed = resources.find(({ resource }) => resource === asked.resource);
  if (!listed || asked.subresource === '') return listed !== undefined;
  return (listed.subresources ?? []).some(({ subresource }) => subresource === asked.subresource);
}
