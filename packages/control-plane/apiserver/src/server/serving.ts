/**
 * Opens the secure port and serves REST and gRPC on it. Both protocols use the same filter chain and the same
 * dispatcher.
 */
import { setMaxListeners } from 'node:events';
import { apiServiceName, gitVersion } from '@flotilla/api';
import { isLoopbackAddress } from '@flotilla/base';
import { Metrics, buildInfo, processMetrics } from '@flotilla/base/metrics';
import {
  type HttpHandler,
  type RpcServer,
  createReflectionHandler,
  createRpcServer,
  flotillaElectionService,
  flotillaLeaseService,
  reflectionServices,
  resourcesService,
} from '@flotilla/wire';
import { RecentEncodings } from '../cache/recent-encodings.ts';
import { disabledAddon } from '../admission/plugins/disabled-addons.ts';
import { createAuditor } from '../audit/auditor.ts';
import { type AuditLog, openAuditLog } from '../audit/log-file.ts';
import { storeMembers } from '../dashboard/store-members.ts';
import { liveDocuments } from '../discovery/documents.ts';
import { createHealth } from '../discovery/health.ts';
import { servedGroups } from '../discovery/served-groups.ts';
import { proxiedAddress } from '../egress/proxied-address.ts';
import type { Filters } from '../filters/chain.ts';
import { createRequestMetrics } from '../filters/metrics.ts';
import { electionHandlers } from '../grpc/election-service.ts';
import { FilteredCalls } from '../grpc/filtered-calls.ts';
import { leaseHandlers } from '../grpc/lease-service.ts';
import { resourcesHandlers } from '../grpc/resources.ts';
import type { GroupMember } from '../processes/group.ts';
import { aggregatedPath } from '../rest/aggregated-routes.ts';
import { knownHosts } from '../rest/known-hosts.ts';
import { createListener } from '../rest/listener.ts';
import { createResources } from '../rest/resources.ts';
import { serveFindings } from '../rest/findings.ts';
import { createRouter } from '../rest/router.ts';
import { type SecurePort, openSecurePort } from '../rest/secure-port.ts';
import { serverKeysHandler } from '../rest/server-keys.ts';
import { sharedImagesHandler } from '../rest/shared-images.ts';
import { storageMetrics } from '../store/metrics.ts';
import { accountTokenHandler } from '../subresources/account-token.ts';
import { bindingHandlers } from '../subresources/bindings.ts';
import { componentStatusesHandler } from '../subresources/component-statuses.ts';
import { type Dispatch, createDispatch } from '../subresources/dispatch.ts';
import { evictionHandler } from '../subresources/eviction.ts';
import { createKubeletAccess } from '../subresources/kubelet-access.ts';
import { podConnectionHandlers } from '../subresources/pod-connections.ts';
import { podLogHandler } from '../subresources/pod-log.ts';
import { createProxies } from '../subresources/proxies.ts';
import { resourceMetricsHandlers } from '../subresources/resource-metrics.ts';
import { reviewHandlers } from '../subresources/reviews.ts';
import type { Core } from './core.ts';
import type { ApiServerOptions } from './options.ts';
import { readinessChecks } from './readiness.ts';

export interface Serving extends Pick<SecurePort, 'address' | 'accept'> {
  readonly member: GroupMember;
  close(): Promise<void>;
}

/** Dependencies shared by REST and gRPC. */
interface Pipeline {
  readonly filters: Filters;
  readonly dispatch: Dispatch;
}

/** How long open streams may take to finish when the server stops. */
const shutdownGraceMs = 1_000;

/**
 * Builds the REST and gRPC handlers and starts listening on the secure port.
 * @throws OperatingError `LISTEN_FAILED` if the port cannot be bound.
 */
export async function startServing(core: Core, options: ApiServerOptions): Promise<Serving> {
  const { access, aggregation, caches, kinds, metrics, clock, logger } = core;
  const stopping = new AbortController();
  // Disable the listener limit warning, because many concurrent requests may listen to this signal.
  setMaxListeners(0, stopping.signal);
  metrics.collect(() => [...processMetrics(), buildInfo(gitVersion)]);
  const { audit, processes } = options;
  if (!processes?.primary) metrics.collect(storageMetrics({ client: core.rawClient, kinds, clock }));
  const auditLog =
    audit &&
    openAuditLog(audit.log, {
      clock,
      logger,
      metrics,
      owner: processes?.primary?.auditLog,
      awaitWriters: processes?.awaitAuditWriters,
    });
  const filters = createFilters(core, options, auditLog);
  const subresources = openSubresources(core, options);
  const pipeline = { filters, dispatch: subresources.dispatch };
  const rest = restHandler(core, options, { ...pipeline, signal: stopping.signal });
  const release = async (): Promise<void> => {
    await filters.auditor?.close();
    subresources.close();
  };
  const port = await openSecurePort({
    bindAddress: options.bindAddress ?? '127.0.0.1',
    port: options.securePort,
    cert: options.tlsCert,
    key: options.tlsKey,
    clientCas: [options.clientCa, options.frontProxy?.ca].filter((ca) => ca !== undefined),
    onConnection: (socket) => {
      access.frontProxies?.onConnection(socket);
      access.nodeKeys?.onConnection(socket);
    },
    listener: rest,
    pacer: core.flow.pacer,
    processes,
    http2: grpcServer(core, pipeline, rest),
    isAggregated: (path) => aggregatedPath(aggregation, path) !== undefined,
    logger,
  }).catch(async (error: unknown) => {
    await release();
    throw error;
  });
  return {
    address: port.address,
    accept: port.accept,
    member: {
      metrics: () => metrics.collected(),
      auditLog,
      manifests: () => options.pluginSettings?.staticManifests?.map(({ files }) => files) ?? [],
      countConnections: port.countConnections,
      shedConnections: port.shedConnections,
    },
    async close() {
      stopping.abort();
      // Closing the caches ends all watches, so that their connections can drain.
      caches.close();
      await port.close(shutdownGraceMs);
      await release();
    },
  };
}

function createFilters({ access, flow, metrics, clock }: Core, { audit }: ApiServerOptions, log?: AuditLog): Filters {
  return {
    authenticator: access.authenticator,
    auditor: audit && log && createAuditor(audit.policy, log, clock),
    flow,
    authorizer: access.authorizer,
    metrics: createRequestMetrics(metrics),
    clock,
  };
}

function openSubresources(core: Core, options: ApiServerOptions): { readonly dispatch: Dispatch; close(): void } {
  const { registry, dial, outside, clock, randomness, logger } = core;
  const { authenticator, authorizer, accounts, nodeKeys } = core.access;
  const tls = { ...options.kubeletTls, checkServerIdentity: nodeKeys?.checkKubelet };
  const kubelets = createKubeletAccess(registry, { tls, dial, outside, addressTypes: options.kubeletAddressTypes });
  const onLoopback = isLoopbackAddress(options.serviceClusterIpRange?.split('/')[0] ?? '0.0.0.0');
  const proxies = createProxies(registry, { kubelets, dial, proxiedAddress: proxiedAddress({ onLoopback }) });
  const { audiences } = authenticator;
  const dispatch = createDispatch(registry, {
    ...bindingHandlers(registry),
    'componentstatuses/': componentStatusesHandler({ registry, clock, store: core.checkStore }),
    'pods/eviction': evictionHandler(registry, clock),
    'pods/log': podLogHandler(registry, kubelets),
    ...podConnectionHandlers(registry, kubelets),
    ...resourceMetricsHandlers({
      registry,
      kubelets,
      clock,
      logger,
      whyDisabled: () => disabledAddon(core.reader, 'metrics'),
    }),
    ...proxies.handlers,
    ...(accounts && {
      'serviceaccounts/token': accountTokenHandler({ registry, ...accounts, audiences, clock, randomness }),
    }),
    ...reviewHandlers({ authenticator, authorizer, clock }),
  });
  return {
    dispatch,
    close() {
      kubelets.close();
      proxies.close();
    },
  };
}

function restHandler(
  core: Core,
  options: ApiServerOptions,
  { filters, dispatch, signal }: Pipeline & { readonly signal: AbortSignal },
): HttpHandler {
  const { tlsCert, dashboardDirectory, serverKeys, sharedImagesDirectory, checkCluster } = options;
  const { kinds, registry, access, aggregation: aggregated, address, requestTimeoutMs, clock, logger } = core;
  const metrics = new Metrics();
  metrics.collect(() => options.processes?.metrics() ?? core.metrics.collected());
  const route = createRouter({
    kinds,
    count: (kind) => registry.count(kind),
    missing: core.customResources.missing,
    resources: createResources({ registry, dispatch, clock, encodings: new RecentEncodings(clock, core.memory) }),
    aggregated,
    documents: liveDocuments({ kinds, aggregated, address }),
    health: createHealth(readinessChecks(core, options)),
    tokenDocuments: access.tokenDocuments,
    serverKeys: serverKeys && serverKeysHandler(serverKeys, { registry, objects: access.objects }),
    sharedImages: sharedImagesDirectory === undefined ? undefined : sharedImagesHandler(sharedImagesDirectory),
    metrics,
    flags: options.flags ?? {},
    dashboard:
      dashboardDirectory === undefined
        ? undefined
        : { directory: dashboardDirectory, whyDisabled: () => disabledAddon(core.reader, 'dashboard') },
    elections: (aborted) => core.elections.report(aborted),
    members: (aborted) => storeMembers(core.rawClient, aborted),
    findings: checkCluster && serveFindings(() => checkCluster(signal), clock),
  });
  const hosts = knownHosts(tlsCert);
  return createListener({
    hosts,
    frontProxies: access.frontProxies,
    filters,
    route,
    requestTimeoutMs,
    clock,
    logger,
    signal,
  });
}

const grpcMessageMaxBytes = 4 * 1024 * 1024;
/** The timeout for idle or stalled HTTP/2 connections. It is the same as for HTTP/1.1 connections. */
const grpcStaleMs = 60_000;

/**
 * Creates the HTTP/2 server with all gRPC services.
 * @param rest serves the HTTP/2 requests that are not gRPC calls.
 */
function grpcServer(core: Core, { filters, dispatch }: Pipeline, rest: HttpHandler): RpcServer {
  const { kinds, registry, client, storeWatch, standing, aggregation, requestTimeoutMs, logger } = core;
  const calls = new FilteredCalls(filters, (error) => logger.error('a call failed unexpectedly', { err: error }));
  const server = createRpcServer('flotilla', {
    maxReceiveBytes: grpcMessageMaxBytes,
    staleMs: grpcStaleMs,
    admit: calls.admit,
    onRequest: rest,
    onBug: (path, error) => logger.error('a call failed unexpectedly', { path, err: error }),
  });
  server.add(
    resourcesService,
    resourcesHandlers({
      calls,
      registry,
      dispatch,
      missing: core.customResources.missing,
      isAggregated: (api) => aggregation.find(apiServiceName(api)) !== undefined,
      namedGroups: () => servedGroups(kinds.current.kinds, aggregation.view),
      async bookmarkWatches(user, revision, signal) {
        if (await storeWatch.reached(revision, signal)) await standing.bookmark(user);
      },
      requestTimeoutMs,
    }),
  );
  server.add(flotillaLeaseService, leaseHandlers(client, calls, core.elections));
  server.add(flotillaElectionService, electionHandlers({ client, storeWatch, standing, calls }));
  const reflect = createReflectionHandler([resourcesService, flotillaLeaseService, flotillaElectionService]);
  // Reflection describes the API, so it needs the same permission as discovery.
  const discovery = { verb: 'get', path: '/apis' };
  for (const table of reflectionServices)
    server.add(table, {
      ServerReflectionInfo: (requests, context) => calls.stream(context, discovery, () => reflect(requests)),
    });
  return server;
}
