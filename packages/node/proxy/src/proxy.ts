/**
 * Runs the Service proxy of one node. It watches Services, EndpointSlices and pods with host ports, and keeps the
 * dataplane in sync with them. It also enforces the NetworkPolicies that select the node's pods.
 *
 * The proxy guarantees that a new connection goes to an endpoint that the API server reports as ready, and that the
 * ports of a deleted Service are released. If the API server becomes unreachable, the last known route table stays in
 * effect.
 */
import {
  type EndpointSlice,
  type Service,
  endpointSlices,
  internalAddressOf,
  isBehindNat,
  nodes,
  pods,
  services,
} from '@flotilla/api';
import { type Informer, createEventRecorder, createInformer, type ApiClient } from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  type NetworkAccess,
  type Running,
  type Suspects,
  OperatingError,
  atIterationEnd,
  createTaskGroup,
  errorMessageOf,
  markHandled,
  ownNetwork,
  systemClock,
} from '@flotilla/base';
import type { Metrics } from '@flotilla/base/metrics';
import { createTableKeeper } from '@flotilla/linux';
import type { ProxyStatus } from './status-ports.ts';
import { createServiceEvents } from './service-events.ts';
import { type Dataplane, withLocalhostIn } from './table/dataplane.ts';
import { createExternalIpFilter } from './external-ips.ts';
import { type NamedAddresses, followFurtherAddresses } from './further-addresses.ts';
import { type HealthCheck, createHealthServers, healthChecks } from './health-checks.ts';
import { proxyMetrics } from './metrics.ts';
import { nftablesDataplane, nftablesProblem, usableFamilies } from './nftables/dataplane.ts';
import type { ProxyMode } from './options.ts';
import { type PoliciesOptions, keepPolicies } from './policy/policies.ts';
import { type PortClaim, createPortClashes } from './port-clashes.ts';
import { keepServedStatus } from './served-status.ts';
import { type RouteTable, routeKey, withStandbyPromoted } from './table/route.ts';
import { serviceTable } from './table/service-table.ts';
import { userspaceDataplane } from './userspace/dataplane.ts';

export interface ProxyOptions {
  readonly nodeName: string;
  /** The client for the API server. The caller owns it: the proxy does not close it. */
  readonly client: ApiClient;
  /** The client that may annotate this node's Node. Default: `client`. */
  readonly nodeClient?: ApiClient;
  /** The dataplane that serves Services. Default: `userspace`. */
  readonly mode?: ProxyMode;
  /** The addresses on which node ports and host ports are served. Default: 127.0.0.1. */
  readonly nodePortAddresses?: readonly string[];
  /** The cluster's pod CIDRs. */
  readonly clusterRanges?: readonly string[];
  /**
   * Access to the cluster network, for a proxy that runs outside it on the host. Such a host-side proxy reaches pods
   * through this access, and serves only load balancers, node ports and host ports. It reports the addresses on which
   * it serves a Service in that Service's status conditions.
   */
  readonly clusterNetwork?: NetworkAccess;
  /**
   * True if this proxy does not serve load balancers and node ports, because a proxy on the host does. Default: false.
   */
  readonly clusterOnly?: boolean;
  /** The proxy serves the host ports of the pods on these nodes. Default: only `nodeName`. */
  readonly hostPortNodes?: readonly string[];
  /** True if LoadBalancer Services of the built-in load balancer are served on `nodePortAddresses`. Default: false. */
  readonly nodeLoadBalancers?: boolean;
  /**
   * If set, Services are also served on additional addresses of the machine, which the administrator selects in the
   * ConfigMap `flotilla-addresses`. Default: those addresses are not used.
   */
  readonly furtherAddresses?: NamedAddresses | undefined;
  /**
   * Ports on the machine's addresses that are never used for a Service, even while nothing listens on them, such as
   * `6443/TCP`. Default: none.
   */
  readonly reservedPorts?: readonly string[];
  /** Whether `externalIPs` are served only if the ConfigMap `externalIpAllowList` allows them. Default: false. */
  readonly needsExternalIpAllowList?: boolean;
  /**
   * Reports the nodes that have stopped answering probes. The proxy avoids endpoints on those nodes. Default: no node
   * is avoided.
   */
  readonly suspects?: Suspects | undefined;
  /**
   * The address of this machine's DNS server. If it is set, that server receives all traffic for the `kube-dns`
   * Service. The machine's own servers stop together with the proxy, so `close` routes to their standby endpoints.
   */
  readonly localDns?: string | undefined;
  /**
   * Called with the reason when the proxy's nftables rules cannot be written or repaired, and with undefined once the
   * problem is resolved.
   */
  readonly onRulesProblem?: ((problem: string | undefined) => void) | undefined;
  /**
   * Called after the first attempt to sync the nftables rules with the NetworkPolicies, and whenever the policies that
   * can't be enforced change.
   */
  readonly onPoliciesLoaded?: PoliciesOptions['onLoaded'];
  /** The registry in which the proxy records its metrics. Default: no metrics are recorded. */
  readonly metrics?: Metrics | undefined;
  readonly logger: Logger;
  readonly clock?: Clock;
}

export interface Proxy extends Running {
  /**
   * Resolves once the first route table has been applied, so that every port is served by this proxy or by another
   * proxy on the machine.
   */
  readonly synced: Promise<void>;
  /**
   * Lists the served routes by keys such as `TCP 127.30.0.1:80`. `listening` is false while another proxy on the
   * machine holds the port.
   */
  routes: Dataplane['routes'];
  status(): ProxyStatus;
}

/** Delay before a failed dataplane update is retried. */
const failedUpdateDelayMs = 1_000;
const zoneLabel = 'topology.kubernetes.io/zone';

/**
 * Starts the Service proxy and the NetworkPolicy enforcement of a node.
 * @throws OperatingError `NFTABLES_UNAVAILABLE` if the mode is `nftables` and nftables cannot be used
 */
// oxlint-disable-next-line max-lines-per-function -- it connects the proxy's parts to one sync loop
export async function startProxy(options: ProxyOptions): Promise<Proxy> {
  const { client, nodeName, mode = 'userspace', nodePortAddresses = ['127.0.0.1'], clusterNetwork, logger } = options;
  const { clock = systemClock, clusterRanges = [], nodeLoadBalancers = false, suspects, localDns } = options;
  const problem = mode === 'userspace' ? 'its proxy runs in userspace' : await nftablesProblem();
  if (mode === 'nftables' && problem !== undefined) {
    throw new OperatingError('NFTABLES_UNAVAILABLE', `--proxy-mode=nftables: ${problem}; install the nftables package`);
  }
  const group = createTaskGroup();
  const events = createEventRecorder({ client, component: 'proxy', host: nodeName, clock, logger });
  const isOutside = clusterNetwork !== undefined;
  const { notices, warnOwner, onClash, onSubset, onExternalIpRefused } = createServiceEvents({
    events,
    logger,
    isOutside,
    noteServed: (route, outcome) => served?.note(route, outcome),
  });
  const families = problem === undefined ? await usableFamilies() : [];
  const keeper = createTableKeeper({ onProblem: options.onRulesProblem, clock, logger });
  const sockets = userspaceDataplane({ notices, network: clusterNetwork ?? ownNetwork, clusterRanges, clock, logger });
  const dataplane =
    problem === undefined
      ? withLocalhostIn(sockets, nftablesDataplane({ families, clusterRanges, keeper, notices, logger }))
      : sockets;

  const common = { clock, logger };
  const informers = {
    // A Service with this label belongs to another proxy.
    services: createInformer(client, services, {
      ...common,
      labelSelector: '!service.kubernetes.io/service-proxy-name',
    }),
    slices: createInformer(client, endpointSlices, { ...common, labelSelector: '!service.kubernetes.io/headless' }),
    nodes: createInformer(client, nodes, { ...common, fieldSelector: `metadata.name=${nodeName}` }),
  };
  const served = isOutside
    ? keepServedStatus(group, { ...common, client, informer: informers.services, nodePortAddresses })
    : undefined;
  const podsByNode = (options.hostPortNodes ?? [nodeName]).map((name) =>
    createInformer(client, pods, { ...common, fieldSelector: `spec.nodeName=${name}` }),
  );
  const health = createHealthServers(isOutside ? [] : nodePortAddresses, common);
  const all = [...Object.values(informers), ...podsByNode];
  let scheduled = false;
  let status: ProxyStatus = {
    mode: dataplane === sockets ? 'userspace' : 'nftables',
    syncedAtMs: undefined,
    hasSyncFailed: false,
  };
  const metrics = options.metrics && proxyMetrics(options.metrics, nodePortAddresses, clock);
  if (metrics) {
    informers.slices.onChange({
      added: (slice) => metrics.sliceChanged(undefined, slice),
      updated: (old, slice) => metrics.sliceChanged(old, slice),
    });
  }

  const reacting = { ...common, onChange: () => schedule() };
  const externalIps = createExternalIpFilter(group, {
    ...reacting,
    nodeName,
    client,
    clusterRanges,
    virtualAddress: options.furtherAddresses?.virtualAddress,
    needsAllowList: options.needsExternalIpAllowList ?? false,
    onRefused: onExternalIpRefused,
  });
  const further =
    options.furtherAddresses &&
    followFurtherAddresses(group, {
      ...reacting,
      ...options.furtherAddresses,
      client,
      nodeClient: options.nodeClient ?? client,
      ownNode: informers.nodes,
      nodePortAddresses,
      clusterRanges,
    });
  const machinePorts = {
    ...reacting,
    reservedPorts: options.reservedPorts ?? [],
    nodeAddresses: nodePortAddresses,
    onDenied: warnOwner,
  };
  const clashes = createClashFilters(machinePorts, {
    isOutside,
    servesBySockets: problem !== undefined,
    services: informers.services,
  });
  let servedAddresses = nodePortAddresses;
  const currentTable = (): RouteTable => {
    const [node] = informers.nodes.list();
    // A node behind NAT has its address in the tunnel, where the cluster expects its node ports and host ports.
    const inTunnel = node && isBehindNat(node) ? internalAddressOf(node) : undefined;
    if (inTunnel !== undefined && !servedAddresses.includes(inTunnel))
      servedAddresses = [...nodePortAddresses, inTunnel];
    const slices = informers.slices.list();
    return serviceTable({
      services: isOutside ? informers.services.list() : externalIps.apply(informers.services.list()),
      slices: localDns === undefined ? slices : withLocalDns(slices, { address: localDns, nodeName }),
      pods: podsByNode.flatMap((informer) => informer.list()),
      nodePortAddresses: servedAddresses,
      furtherAddresses: further?.current(),
      node: isOutside ? undefined : { name: nodeName, zone: node?.metadata.labels?.[zoneLabel] },
      clusterAddresses: !isOutside,
      clusterOnly: options.clusterOnly,
      // These are the proxies of a local cluster that listen on the user's machine.
      bindsNamedAddresses: dataplane === sockets && (isOutside || options.clusterOnly === true),
      nodeLoadBalancers,
      suspects: suspects?.current(),
      onClash,
      onSubset,
    });
  };
  const apply = async (computeTable: () => RouteTable): Promise<void> => {
    const succeeded = metrics?.beginSync();
    const table = computeTable();
    served?.follow(table);
    try {
      const input = { services: informers.services.list(), slices: informers.slices.list(), nodeName };
      health.update(isOutside ? [] : clashes.withFreePorts(healthChecks(input)));
      await dataplane.apply(clashes.withoutClashes(table));
      succeeded?.();
      status = { ...status, syncedAtMs: clock.wallMs(), hasSyncFailed: false };
    } catch (error) {
      status = { ...status, hasSyncFailed: true };
      logger.warn('failed to sync Services', { reason: errorMessageOf(error) });
      clock.after(failedUpdateDelayMs, schedule, { unref: true });
    }
  };
  const converge = async (): Promise<void> => {
    await Promise.all([externalIps.prepare(informers.services.list()), further?.prepare(informers.services.list())]);
    scheduled = false;
    if (group.signal.aborted) return;
    await apply(currentTable);
  };
  /** Schedules a rebuild of the route table. A burst of changes causes only one rebuild. */
  const schedule = (): void => {
    if (scheduled || !all.every((informer) => informer.hasSynced())) return;
    scheduled = true;
    atIterationEnd(() => void converge());
  };
  for (const informer of all) {
    informer.onChange({ added: schedule, updated: schedule, deleted: schedule });
    informer.start(group);
  }
  suspects?.onChange(schedule);
  const onLoaded = options.onPoliciesLoaded;
  if (!isOutside) keepPolicies(group, { ...common, nodeName, client, events, families, keeper, problem, onLoaded });
  const synced = Promise.all(all.map((informer) => informer.waitForSync(group.signal))).then(converge);
  // If the proxy closes early, a caller that does not await `synced` must not get an unhandled rejection.
  markHandled(synced);

  let closing: Promise<void> | undefined;
  const close = async (): Promise<void> => {
    await group.close();
    if (localDns !== undefined && all.every((informer) => informer.hasSynced()))
      await apply(() => withStandbyPromoted(currentTable()));
    clashes.close();
    events.close();
    await Promise.all([dataplane.close(), health.close(), keeper.close()]);
  };
  return {
    synced,
    stopped: group.stopped,
    routes: () => dataplane.routes(),
    status: () => status,
    close: () => (closing ??= close()),
  };
}

/**
 * Creates filters that remove the routes and health checks whose ports are in use by another program on the machine.
 */
function createClashFilters(
  machinePorts: Omit<Parameters<typeof createPortClashes>[0], 'servesBySockets'>,
  {
    isOutside,
    servesBySockets,
    services: known,
  }: { isOutside: boolean; servesBySockets: boolean; services: Informer<Service> },
) {
  const routeClashes = createPortClashes({ ...machinePorts, servesBySockets });
  const healthClashes = createPortClashes({ ...machinePorts, servesBySockets: true });
  /**
   * Returns the route table without the external routes whose ports are in use. A proxy that runs on the host, outside
   * the cluster network, skips this check: it detects a conflict when its socket fails to bind, and reports that in the
   * Service's status.
   */
  const withoutClashes = (table: RouteTable): RouteTable => {
    const taken = routeClashes.findClashes(
      isOutside ? [] : [...table.values()].filter(({ kind }) => kind === 'external'),
    );
    return taken.size === 0 ? table : new Map([...table].filter(([key]) => !taken.has(key)));
  };
  const withFreePorts = (checks: readonly HealthCheck[]): readonly HealthCheck[] => {
    const claimsOf = ({ namespace, name, port }: HealthCheck): readonly PortClaim[] => {
      const owner = known.get(`${namespace}/${name}`);
      return owner ? machinePorts.nodeAddresses.map((host) => ({ protocol: 'TCP', host, port, owner })) : [];
    };
    const taken = healthClashes.findClashes(checks.flatMap(claimsOf));
    return checks.filter((check) => !claimsOf(check).some((claim) => taken.has(routeKey(claim))));
  };
  const close = (): void => {
    for (const clashes of [routeClashes, healthClashes]) clashes.close();
  };
  return { withoutClashes, withFreePorts, close };
}

/**
 * Makes `address` this node's preferred endpoint of the `kube-dns` Service. Each machine runs a local DNS server, so that name
 * resolution does not depend on any other machine. If the Service's endpoints are pods, they are left unchanged,
 * because the user has installed a different DNS server.
 */
function withLocalDns(
  slices: readonly EndpointSlice[],
  { address, nodeName }: Record<'address' | 'nodeName', string>,
): readonly EndpointSlice[] {
  return slices.map((slice) => {
    const { namespace, labels } = slice.metadata;
    const isDns = namespace === 'kube-system' && labels?.['kubernetes.io/service-name'] === 'kube-dns';
    if (!isDns || slice.endpoints.some(({ targetRef }) => targetRef)) return slice;
    const own = { addresses: [address], hints: { forNodes: [{ name: nodeName }] } };
    const others = slice.endpoints.filter(({ addresses }) => !addresses.includes(address));
    return { ...slice, endpoints: [own, ...others.map((other) => ({ ...other, hints: { forNodes: [] } }))] };
  });
}
