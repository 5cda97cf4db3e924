/**
 * The API server as a component: composes store client, caches, registry and the REST and gRPC servers, and owns them
 * all.
 */
import { setMaxListeners } from 'node:events';
import {
  type Running,
  createBackoff,
  createTaskGroup,
  dialTcp,
  isLoopbackAddress,
  messageOf,
  silentLogger,
  sleep,
  systemClock,
  systemRandomness,
  unlessAborted,
} from '@flotilla/base';
import { Registry as MetricsRegistry } from '@flotilla/base/metrics';
import { type GroupDiscovery, type Resource, builtinKinds, liveKinds } from '@flotilla/api';
import { advertiseServer } from '../bootstrap/kubernetes-service.ts';
import { createAggregatedApis } from '../aggregation/aggregated-apis.ts';
import { keepAuthenticationSettings } from '../aggregation/authentication-settings.ts';
import { keepOwnApiServices } from '../aggregation/own-api-services.ts';
import { aggregatedPath } from '../rest/aggregated-routes.ts';
import { admissionChain } from '../admission/admission.ts';
import { chosenPlugins } from '../admission/plugins/order.ts';
import { type EtcdClient, createEtcdClient } from '@flotilla/etcd-client';
import {
  type HttpHandler,
  flotillaElectionService,
  flotillaLeaseService,
  type RpcServer,
  createRpcServer,
  resourcesService,
} from '@flotilla/wire';
import { createAuditor } from '../audit/auditor.ts';
import { checkAuditLog, openAuditLog } from '../audit/log-file.ts';
import { createAccess } from './access.ts';
import type { Attributes } from '../request/attributes.ts';
import { keepBootstrapRoles } from '../bootstrap/reconcile-roles.ts';
import { authenticated } from '../request/user.ts';
import { createFreshRevision, createFreshness } from '../cache/freshness.ts';
import { createKindCaches } from '../cache/kind-caches.ts';
import { createStoreWatch } from '../cache/store-watch.ts';
import { clusterReaders } from '../admission/cluster-reader.ts';
import { serveCustomResources } from '../custom/custom-resources.ts';
import { storeMembers } from '../dashboard/store-members.ts';
import { liveDocuments } from '../discovery/documents.ts';
import { conversionAnswerMaxBytes } from '../custom/webhook-conversion.ts';
import { createHealth } from '../discovery/health.ts';
import { servedGroups } from '../discovery/served-groups.ts';
import { postJson } from '../egress/post-json.ts';
import { proxiedAddress } from '../egress/proxied-address.ts';
import { electionHandlers } from '../grpc/election-service.ts';
import { leaseHandlers } from '../grpc/lease-service.ts';
import { followFlowConfiguration } from '../flow-control/configuration.ts';
import { createFlowControl } from '../flow-control/flow-control.ts';
import { FilteredCalls } from '../grpc/filtered-calls.ts';
import { resourcesHandlers } from '../grpc/resources.ts';
import { sealingClient } from '../encryption/encrypting-client.ts';
import { failureOf } from '../request/failure.ts';
import { openFront } from '../rest/secure-port.ts';
import { knownHosts } from '../rest/known-hosts.ts';
import { createListener } from '../rest/listener.ts';
import { createRequestMetrics } from '../filters/metrics.ts';
import { createResources } from '../rest/resources.ts';
import { createRouter } from '../rest/router.ts';
import { type Behaviour, plainBehaviour } from '../registry/behaviour.ts';
import { sharedLeases } from '../registry/event-leases.ts';
import { createRegistry } from '../registry/registry.ts';
import { StandingWatches } from '../registry/standing-watches.ts';
import type { WriteContext } from '../registry/request.ts';
import { addressRanges } from '../registry/services/address-range.ts';
import { serviceAllotment } from '../registry/services/allocator.ts';
import { createSystemObjects } from '../bootstrap/system-objects.ts';
import type { ApiServerOptions } from './options.ts';
import { runCompactor } from '../store/compactor.ts';
import { createDispatch } from '../subresources/dispatch.ts';
import { accountTokenHandler } from '../subresources/account-token.ts';
import { bindingHandlers } from '../subresources/bindings.ts';
import { componentStatusesHandler } from '../subresources/component-statuses.ts';
import { evictionHandler } from '../subresources/eviction.ts';
import { createKubeletAccess } from '../subresources/kubelet-access.ts';
import { podConnectionHandlers } from '../subresources/pod-connections.ts';
import { podLogHandler } from '../subresources/pod-log.ts';
import { createProxies } from '../subresources/proxies.ts';
import { resourceMetricsHandlers } from '../subresources/resource-metrics.ts';
import { reviewHandlers } from '../subresources/reviews.ts';

export interface RunningApiServer extends Running {
  /** `host:port`; speaks REST and gRPC, both over TLS. */
  readonly address: string;
  readonly metrics: MetricsRegistry;
}

/** The time limit for a webhook that converts custom resources. */
const webhookSeconds = 30;
/** Streams are told to end when the server stops, and get this long to do so, milliseconds. */
const closeGraceMs = 1_000;
/**
 * The longest time that a cache keeps an event. It is the store's compaction interval, so the store keeps the event at
 * least as long.
 */
const windowMaxAgeMs = 300_000;
/** The most bytes of objects that wait for one watcher. */
const watcherMaxBytes = 16 * 1024 * 1024;
const grpcMessageMaxBytes = 4 * 1024 * 1024;
/** The same limit as for HTTP/1.1 connections that are idle, half sent or not read. */
const grpcStaleMs = 60_000;

/**
 * Resolves when the server serves: the store has answered, and the system namespaces exist.
 * @throws OperatingError when it can't listen, an option is not valid, or the start was given up.
 */
export async function startApiServer(options: ApiServerOptions): Promise<RunningApiServer> {
  const clock = options.clock ?? systemClock;
  const randomness = options.randomness ?? systemRandomness;
  const logger = options.logger ?? silentLogger;
  const kinds = options.kinds ?? liveKinds(builtinKinds);
  const requestTimeoutMs = options.requestTimeoutMs ?? 60_000;
  const dial = options.dialCluster ?? dialTcp;
  const ownRanges = options.serviceClusterIpRange === undefined ? [] : addressRanges(options.serviceClusterIpRange);
  // Before anything is opened: the audit log's path or the name of a plugin may be wrong.
  if (options.audit) await checkAuditLog(options.audit.log);
  const plugins = chosenPlugins(
    {
      rights: {
        async allows(user, { verb, path, subresource = '', ...action }) {
          const asked: Attributes =
            path === undefined ? { type: 'resource', verb, subresource, ...action } : { type: 'path', verb, path };
          return (await access.authorizer.allows(user, asked)).verdict === 'allowed';
        },
        rulesFor: (user, namespace) => access.authorizer.rulesFor(user, namespace),
      },
      clock,
      randomness,
      givesTokens: options.serviceAccounts !== undefined,
      kinds: () => kinds.current,
      settings: options.pluginSettings ?? {},
      tolerations: options.tolerations ?? { notReadySeconds: 300, unreachableSeconds: 300 },
      dial,
    },
    options.admissionPlugins ?? { enabled: [], disabled: [] },
  );
  const tasks = createTaskGroup();
  // Every task and every watch of the server's own listens to it.
  setMaxListeners(0, tasks.signal);
  const store = createEtcdClient({
    endpoints: options.etcdServers,
    ...(options.etcdTls && { tls: options.etcdTls }),
    isHeavyWriter: true,
    clock,
    randomness,
    logger,
  });
  const { encryption } = options;
  const client = encryption
    ? sealingClient(
        store,
        () => encryption,
        () => kinds.current,
      )
    : store;

  const storeWatch = createStoreWatch(client, logger);
  const standing = new StandingWatches();
  const { serviceNodePortRange: nodePortRange = '30000-32767' } = options;
  const services = serviceAllotment({ client, storeWatch, ownRanges, nodePortRange, clock, randomness, logger });
  const caches = createKindCaches(kinds, {
    client,
    storeWatch,
    logger,
    clock,
    window: {
      capacity: options.windowCapacity ?? 8_192,
      maxBytes: options.windowMaxBytes ?? 16 * 1024 * 1024,
      maxAgeMs: windowMaxAgeMs,
    },
    queue: { capacity: options.watcherCapacity ?? 4_096, maxBytes: watcherMaxBytes },
  });
  const freshness = createFreshness(createFreshRevision(client));
  let address = '';
  const access = createAccess(options, { caches, freshness, clock, randomness, logger, address: () => address });
  const { authenticator, authorizer, accounts, legacyUses } = access;
  const registry = createRegistry({
    standing,
    kinds,
    client,
    clock,
    randomness,
    freshness,
    caches,
    admission: admissionChain(plugins),
    behaviourOf: behaviours(),
  });
  tasks.run('the watch on the store', (signal) => storeWatch.run(signal));
  const network = {
    dial,
    reader: clusterReaders(({ kind }) => caches.of(kind.resource), freshness).open(tasks.signal),
  };
  const aggregation = createAggregatedApis({
    registry,
    storeWatch,
    network: {
      ...network,
      certificate: options.proxyCertificate ?? { cert: undefined, key: undefined },
      frontProxy: options.frontProxy,
    },
    tasks,
    clock,
    randomness,
    logger,
  });
  tasks.run('the APIServices', () => aggregation.run(systemContext(tasks.signal)));
  const customResources = serveCustomResources({
    registry,
    kinds,
    clock,
    logger,
    tasks,
    context: systemContext(tasks.signal),
    askWebhook: (client, body) =>
      postJson({ client, body, timeoutSeconds: webhookSeconds, answerMaxBytes: conversionAnswerMaxBytes }, network),
  });
  const compactionIntervalMs = options.compactionIntervalMs ?? 300_000;
  if (compactionIntervalMs > 0) {
    tasks.run('the compactor', (signal) =>
      runCompactor({ client, clock, logger, intervalMs: compactionIntervalMs }, signal),
    );
  }

  const { missing } = customResources;
  const flow = createFlowControl({
    seats: (options.maxRequestsInFlight ?? 400) + (options.maxMutatingRequestsInFlight ?? 200),
    maxWaitMs: requestTimeoutMs / 4,
    clock,
  });
  const { audit } = options;
  const auditor = audit && createAuditor(audit.policy, openAuditLog(audit.log, { clock, logger }), clock);
  const metrics = new MetricsRegistry();
  const filters = { authenticator, auditor, flow, authorizer, metrics: createRequestMetrics(metrics, flow), clock };
  const kubelets = createKubeletAccess(registry, {
    tls: options.kubeletTls ?? { cert: undefined, key: undefined, ca: undefined },
    dial,
  });
  const onLoopback = isLoopbackAddress(options.serviceClusterIpRange?.split('/')[0] ?? '0.0.0.0');
  const proxies = createProxies(registry, { kubelets, dial, proxiedAddress: proxiedAddress({ onLoopback }) });
  const dispatch = createDispatch(registry, {
    ...bindingHandlers(registry),
    'componentstatuses/': componentStatusesHandler({
      registry,
      clock,
      store: (signal) => storeAnswers(client, signal),
    }),
    'pods/eviction': evictionHandler(registry, clock),
    'pods/log': podLogHandler(registry, kubelets),
    ...podConnectionHandlers(registry, kubelets),
    ...resourceMetricsHandlers({ registry, kubelets, clock, logger }),
    ...proxies.handlers,
    ...(accounts && {
      'serviceaccounts/token': accountTokenHandler({
        registry,
        ...accounts,
        audiences: authenticator.audiences,
        clock,
        randomness,
      }),
    }),
    ...reviewHandlers({ authenticator, authorizer }),
  });
  const stopping = new AbortController();
  // Every request listens to it.
  setMaxListeners(0, stopping.signal);
  const listener = restFace();
  const front = await openFront({
    bindAddress: options.bindAddress ?? '127.0.0.1',
    port: options.securePort,
    cert: options.tlsCert,
    key: options.tlsKey,
    clientCas: [options.clientCa, options.frontProxy?.ca].filter((ca) => ca !== undefined),
    onConnection: (socket) => access.frontProxies?.meet(socket),
    listener,
    http2: grpcFace(listener),
    isElsewhere: (path) => aggregatedPath(aggregation, path) !== undefined,
    logger,
  }).catch(async (error: unknown) => {
    await tasks.close();
    client.close();
    throw error;
  });
  ({ address } = front);

  const close = async (): Promise<void> => {
    stopping.abort();
    caches.close();
    await front.close(closeGraceMs);
    await auditor?.close();
    kubelets.close();
    proxies.close();
    await tasks.close();
    client.close();
  };
  let closing: Promise<void> | undefined;
  const running: RunningApiServer = {
    address,
    metrics,
    stopped: tasks.stopped,
    close: () => (closing ??= close()),
  };
  try {
    await bootstrap();
    await Promise.race([Promise.all([customResources.complete, aggregation.complete]), tasks.stopped]);
  } catch (error) {
    await running.close();
    throw error;
  }
  tasks.run('the addresses of services', (signal) => services.keep(registry, systemContext(signal)));
  tasks.run('the configuration of flow control', (signal) =>
    followFlowConfiguration({
      control: flow,
      registry,
      caches,
      storeWatch,
      context: systemContext(signal),
      clock,
      logger,
    }),
  );
  const keeping = { registry, storeWatch, reader: network.reader, clock, logger };
  tasks.run('the APIServices of this server', (signal) =>
    keepOwnApiServices({ ...keeping, kinds, client, randomness, context: systemContext(signal) }),
  );
  tasks.run('the settings for aggregated servers', (signal) =>
    keepAuthenticationSettings({ ...keeping, settings: options, context: systemContext(signal) }),
  );
  if (legacyUses) {
    tasks.run('the uses of tokens in Secrets', (signal) =>
      legacyUses.run({ ...keeping, context: systemContext(signal) }),
    );
  }
  const { advertised } = options;
  const [range] = ownRanges;
  if (advertised && range) {
    const common = { registry, client, storeWatch, range, clock, logger };
    tasks.run('the service kubernetes', (signal) =>
      advertiseServer({ ...common, own: advertised, context: systemContext(signal) }),
    );
  }
  logger.info('serving', { address });
  return running;

  /** Waits for the store if it does not answer yet. */
  async function bootstrap(): Promise<void> {
    const context = systemContext(AbortSignal.any([tasks.signal, ...(options.signal ? [options.signal] : [])]));
    // Many writes listen to this signal at the same time.
    setMaxListeners(0, context.signal);
    const backoff = createBackoff({ initialMs: 100, maxMs: 2_000 }, randomness);
    for (;;) {
      try {
        context.signal.throwIfAborted();
        // A cache that waits for the store ignores the caller's signal.
        await unlessAborted(makeSystemObjects(context), context.signal);
        access.rolesAreReady();
        return;
      } catch (error) {
        if (context.signal.aborted || failureOf(error).isBug) throw error;
        logger.warn('the store does not answer yet', { error: messageOf(error) });
      }
      await sleep(clock, backoff.nextMs(), context.signal);
    }
  }

  async function makeSystemObjects(context: WriteContext): Promise<void> {
    await createSystemObjects(registry, context);
    await Promise.all([
      services.prepare(registry, context),
      keepBootstrapRoles({ registry, objects: access.objects, client, clock, randomness }, context),
    ]);
  }

  function behaviours(): (resource: Resource) => Behaviour {
    const leases = sharedLeases(client, clock);
    return ({ group, plural, strategy }) => {
      const base = group === '' && plural === 'services' ? services.behaviour : plainBehaviour;
      const { ttlSeconds } = strategy;
      return ttlSeconds === undefined ? base : { ...base, lease: () => leases.take(ttlSeconds) };
    };
  }

  function grpcFace(onRequest: HttpHandler): RpcServer {
    const onBug = (error: unknown): void => logger.error('a call failed unexpectedly', { err: error });
    const calls = new FilteredCalls(filters, onBug);
    const server = createRpcServer('flotilla', {
      maxReceiveBytes: grpcMessageMaxBytes,
      staleMs: grpcStaleMs,
      admit: calls.admit,
      onRequest,
      onBug: (path, error) => logger.error('a call failed unexpectedly', { path, err: error }),
    });
    const namedGroups = (): readonly GroupDiscovery[] => servedGroups(kinds.current.kinds, aggregation.view);
    server.add(
      resourcesService,
      resourcesHandlers({ registry, missing, dispatch, namedGroups, calls, requestTimeoutMs }),
    );
    server.add(flotillaLeaseService, leaseHandlers(client, calls));
    server.add(flotillaElectionService, electionHandlers({ client, storeWatch, standing, calls }));
    return server;
  }

  function restFace(): HttpHandler {
    const router = createRouter({
      kinds,
      count: (kind) => registry.count(kind),
      missing,
      resources: createResources({ registry, dispatch, clock }),
      aggregated: aggregation,
      documents: liveDocuments({ kinds, aggregated: aggregation, address: () => address }),
      health: createHealth({ etcd: (signal) => storeAnswers(client, signal) }),
      tokenDocuments: access.tokenDocuments,
      metrics,
      dashboardDirectory: options.dashboardDirectory,
      members: (signal) => storeMembers(store, signal),
    });
    return createListener({
      hosts: knownHosts(options.tlsCert),
      frontProxies: access.frontProxies,
      filters,
      route: router,
      requestTimeoutMs,
      clock,
      logger,
      signal: stopping.signal,
    });
  }
}

async function storeAnswers(client: EtcdClient, signal: AbortSignal): Promise<void> {
  await client.kv.range({ key: '/registry/health', countOnly: true }, { signal });
}

/** The context of writes that the server makes itself. */
function systemContext(signal: AbortSignal): WriteContext {
  return {
    user: authenticated('system:apiserver', ['system:masters']),
    impersonator: undefined,
    signal,
    fence: undefined,
    dryRun: false,
    fieldValidation: 'Strict',
    warn: () => undefined,
  };
}
