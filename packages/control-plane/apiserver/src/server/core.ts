/**
 * Creates the parts of the API server that REST and gRPC share: storage, access control, the registry, aggregated APIs
 * and custom resources.
 */
import { setMaxListeners } from 'node:events';
import {
  type LiveKinds,
  type Resource,
  builtinKinds,
  liveKinds,
  type Service,
  services as serviceKind,
} from '@flotilla/api';
import {
  type Clock,
  type Logger,
  type Randomness,
  type TaskGroup,
  createTaskGroup,
  silentLogger,
  systemClock,
  systemRandomness,
} from '@flotilla/base';
import { Metrics } from '@flotilla/base/metrics';
import { createOutsideHttps } from '@flotilla/base/outside-https';
import { type EtcdClient, createEtcdClient } from '@flotilla/store-client';
import { type Admission, admissionChain } from '../admission/admission.ts';
import { clusterReaders } from '../admission/cluster-reader.ts';
import { admissionMetrics } from '../admission/metrics.ts';
import type { ClusterReader } from '../admission/plugin.ts';
import { chosenPlugins } from '../admission/plugins/order.ts';
import { serviceIsolation } from '../admission/plugins/service-isolation.ts';
import { type AggregatedApis, createAggregatedApis } from '../aggregation/aggregated-apis.ts';
import type { Authorizer } from '../authorization/authorizer.ts';
import { type Freshness, createFreshRevision, createFreshness } from '../cache/freshness.ts';
import { type KindCaches, createKindCaches } from '../cache/kind-caches.ts';
import { type Revocations, trackRevocations } from '../cache/revocations.ts';
import { createStoreWatch } from '../cache/store-watch.ts';
import { versionToObject } from '../cache/version.ts';
import { defaultQueueLimits } from '../cache/watcher.ts';
import { type CustomResources, serveCustomResources } from '../custom/custom-resources.ts';
import { conversionAnswerMaxBytes } from '../custom/webhook-conversion.ts';
import { type ClusterDial, dialDirect } from '../egress/dial.ts';
import { type Outside, reachOutside } from '../egress/outside.ts';
import { type WebhookClient, createWebhookClient } from '../egress/post-json.ts';
import { type LikeSecrets, encryptLikeSecrets } from '../encryption/like-secrets.ts';
import { encryptingClient } from '../encryption/encrypting-client.ts';
import { ElectionMonitor } from '../elections/election-monitor.ts';
import { ClientMemory } from '../request/client-memory.ts';
import { type FlowControl, createFlowControl } from '../flow-control/flow-control.ts';
import { SharedMarks } from '../processes/shared-marks.ts';
import { type Behavior, plainBehavior } from '../registry/behavior.ts';
import { sharedLeases } from '../registry/event-leases.ts';
import { type Registry, createRegistry } from '../registry/registry.ts';
import { systemContext } from '../registry/request.ts';
import { type AddressRange, addressRanges } from '../registry/services/address-range.ts';
import { type ServiceAllocator, serviceAllocator } from '../registry/services/allocator.ts';
import { StandingWatches } from '../registry/standing-watches.ts';
import type { Attributes } from '../request/attributes.ts';
import { type GuardedStore, guardAgainstOutage } from '../store/outage-guard.ts';
import { type Access, createAccess } from './access.ts';
import type { ApiServerOptions } from './options.ts';

/** The options that several parts share, with their defaults applied. */
interface Settings {
  readonly kinds: LiveKinds;
  readonly serviceRanges: readonly AddressRange[];
  readonly requestTimeoutMs: number;
  readonly dial: ClusterDial;
  readonly outside: Outside;
  readonly webhookClient: WebhookClient;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly memory: ClientMemory;
}

interface Storage {
  /** The underlying store client, without the wrappers that encrypt values and fail fast during a store outage. */
  readonly rawClient: EtcdClient;
  readonly client: EtcdClient;
  readonly likeSecrets: LikeSecrets | undefined;
  readonly checkStore: GuardedStore['check'];
  readonly storeWatch: ReturnType<typeof createStoreWatch>;
  readonly caches: KindCaches;
  readonly freshness: Freshness;
  readonly revocations: Revocations;
}

interface Resources {
  readonly registry: Registry;
  readonly services: ServiceAllocator;
  readonly standing: StandingWatches;
}

interface Extensions {
  readonly reader: ClusterReader;
  readonly aggregation: AggregatedApis;
  readonly customResources: CustomResources;
}

/**
 * All protocol-independent components of the API server. Only the files in this folder use the whole `Core`. They pass
 * each component just the members that it needs.
 */
export interface Core extends Settings, Storage, Resources, Extensions {
  /** Returns the `host:port` of this server, once it is listening. */
  readonly address: () => string;
  readonly access: Access;
  readonly flow: FlowControl;
  readonly elections: ElectionMonitor;
  /** Owns every background task. */
  readonly tasks: TaskGroup;
  close(): Promise<void>;
}

/**
 * Creates the API server's core components, and starts the store watch and the controllers for APIServices and CRDs.
 * @throws OperatingError if an option is invalid.
 */
export function startCore(options: ApiServerOptions, address: () => string): Core {
  const settings = settingsOf(options);
  // Create the admission chain first, so that an unknown plugin name fails startup before any connection is opened.
  const admission = createAdmission(options, settings, () => access.authorizer);
  const storage = openStorage(options, settings);
  const access: Access = createAccess(options, { ...settings, ...storage, address });
  const resources = createResources(options, { ...settings, ...storage }, admission, access.authorizer);
  const flow = createFlowControl({
    seats: (options.maxRequestsInFlight ?? 400) + (options.maxMutatingRequestsInFlight ?? 200),
    maxWaitMs: settings.requestTimeoutMs / 4,
    clock: settings.clock,
    metrics: settings.metrics,
    memory: settings.memory,
    processes: options.processes,
  });

  const tasks = createTaskGroup();
  // Disable the listener limit warning, because every task and every internal watch listens to this signal.
  setMaxListeners(0, tasks.signal);
  tasks.run('store watch', (signal) => storage.storeWatch.run(signal));
  const elections = new ElectionMonitor({ ...settings, ...storage });
  const parts = { ...settings, ...storage, ...resources, address, access, flow, elections, tasks };
  return {
    ...parts,
    ...startExtensions(options, parts),
    async close() {
      await tasks.close();
      settings.webhookClient.close();
      storage.client.close();
    },
  };
}

function settingsOf(options: ApiServerOptions): Settings {
  const {
    dialCluster: dial = dialDirect,
    clock = systemClock,
    outsideHttps = createOutsideHttps(process.env),
  } = options;
  const serviceRanges = options.serviceClusterIpRange === undefined ? [] : addressRanges(options.serviceClusterIpRange);
  const outside = reachOutside(outsideHttps, options.serviceClusterIpRange?.split(',') ?? []);
  return {
    kinds: options.kinds ?? liveKinds(builtinKinds),
    serviceRanges,
    requestTimeoutMs: options.requestTimeoutMs ?? 60_000,
    dial,
    outside,
    webhookClient: createWebhookClient({ dial, outside }, clock),
    clock,
    randomness: options.randomness ?? systemRandomness,
    logger: options.logger ?? silentLogger,
    metrics: new Metrics(undefined, { isNative: true }),
    memory: new ClientMemory(clock, options.clientMemoryBytes),
  };
}

function createAdmission(
  options: ApiServerOptions,
  { kinds, webhookClient, clock, randomness, metrics }: Settings,
  authorizer: () => Authorizer,
): Admission {
  const durations = admissionMetrics(metrics, clock);
  const plugins = chosenPlugins(
    {
      rights: {
        async allows(user, { verb, path, subresource = '', ...action }) {
          const attributes: Attributes =
            path === undefined ? { type: 'resource', verb, subresource, ...action } : { type: 'path', verb, path };
          return (await authorizer().allows(user, attributes)).verdict === 'allowed';
        },
        rulesFor: (user, namespace) => authorizer().rulesFor(user, namespace),
      },
      givesTokens: options.serviceAccounts !== undefined,
      kinds: () => kinds.current,
      settings: options.pluginSettings ?? {},
      tolerations: options.tolerations ?? { notReadySeconds: 300, unreachableSeconds: 300 },
      webhookClient,
      metrics: durations,
      clock,
      randomness,
    },
    options.admissionPlugins ?? { enabled: [], disabled: [] },
  );
  return admissionChain(plugins, durations);
}

/**
 * How long a watch cache keeps an event. It equals the default compaction interval, so the store keeps the event at
 * least as long.
 */
const windowMaxAgeMs = 300_000;

function openStorage(options: ApiServerOptions, { kinds, clock, memory, randomness, logger }: Settings): Storage {
  const { etcdServers: endpoints, etcdTls: tls, encryption } = options;
  const rawClient = createEtcdClient({
    endpoints,
    ...(tls && { tls }),
    isHeavyWriter: true,
    prefersFirst: options.etcdPrefersFirst ?? false,
    clock,
    randomness,
    logger,
  });
  const { client: guarded, check: checkStore } = guardAgainstOutage(rawClient);
  const likeSecrets = encryptLikeSecrets(encryption ?? []);
  const client = encryption
    ? encryptingClient(
        guarded,
        () => encryption,
        () => kinds.current,
        likeSecrets,
      )
    : guarded;
  const storeWatch = createStoreWatch(client, logger);
  const caches = createKindCaches(kinds, {
    client,
    storeWatch,
    logger,
    clock,
    randomness,
    memory,
    window: {
      capacity: options.windowCapacity ?? 8_192,
      maxBytes: options.windowMaxBytes ?? 16 * 1024 * 1024,
      maxAgeMs: windowMaxAgeMs,
    },
    queue: { ...defaultQueueLimits, capacity: options.watcherCapacity ?? defaultQueueLimits.capacity },
  });
  return {
    rawClient,
    client,
    likeSecrets,
    checkStore,
    storeWatch,
    caches,
    freshness: createFreshness(createFreshRevision(client)),
    revocations: trackRevocations({ marks: options.processes?.marks ?? new SharedMarks(), storeWatch, caches }),
  };
}

function createResources(
  { serviceNodePortRange: nodePortRange = '30000-32767', admissionPlugins }: ApiServerOptions,
  parts: Settings & Storage,
  admission: Admission,
  authorizer: Authorizer,
): Resources {
  const { kinds, serviceRanges, client, storeWatch, caches, freshness, revocations, clock, randomness, logger } = parts;
  const servicesOnNodes = (): readonly Service[] => {
    if (admissionPlugins?.enabled.includes(serviceIsolation.name) !== true) return [];
    const all = caches
      .of(serviceKind.resource)
      .list('', () => true)
      .map((version) => versionToObject(version) as Service);
    return all.filter(({ spec }) => spec.type === 'LoadBalancer' || spec.externalIPs !== undefined);
  };
  const services = serviceAllocator({
    client,
    storeWatch,
    ownRanges: serviceRanges,
    nodePortRange,
    servicesOnNodes,
    clock,
    randomness,
    logger,
  });
  const leases = sharedLeases(client, clock);
  const behaviorOf = ({ group, plural, strategy: { ttlSeconds } }: Resource): Behavior => {
    const base = group === '' && plural === 'services' ? services.behavior : plainBehavior;
    return ttlSeconds === undefined ? base : { ...base, lease: () => leases.take(ttlSeconds) };
  };
  const standing = new StandingWatches();
  const registry = createRegistry({
    kinds,
    client,
    caches,
    freshness,
    revocations,
    standing,
    admission,
    authorizer,
    behaviorOf,
    clock,
    randomness,
  });
  return { registry, services, standing };
}

const conversionTimeoutSeconds = 30;

/** Starts the controllers for aggregated APIs and custom resources. */
function startExtensions(options: ApiServerOptions, parts: Omit<Core, keyof Extensions | 'close'>): Extensions {
  const { kinds, registry, storeWatch, caches, dial, tasks, clock, randomness, logger, metrics } = parts;
  const reader = clusterReaders(({ kind }) => caches.of(kind.resource), parts).open(tasks.signal);
  const context = systemContext(tasks.signal);
  const certificate = options.proxyCertificate ?? { cert: undefined, key: undefined };
  const network = { dial, outside: parts.outside, reader, certificate, frontProxy: options.frontProxy };
  const aggregation = createAggregatedApis({
    registry,
    storeWatch,
    network,
    tasks,
    clock,
    randomness,
    logger,
    metrics,
  });
  tasks.run('APIService controller', () => aggregation.run(context));
  const limits = { timeoutSeconds: conversionTimeoutSeconds, answerMaxBytes: conversionAnswerMaxBytes };
  const customResources = serveCustomResources({
    registry,
    kinds,
    clock,
    logger,
    metrics,
    tasks,
    context,
    onDefinition: (definition) => parts.likeSecrets?.noteDefinition(definition),
    askWebhook: (client, body) => parts.webhookClient.post({ client, body, ...limits }, reader),
  });
  return { reader, aggregation, customResources };
}
