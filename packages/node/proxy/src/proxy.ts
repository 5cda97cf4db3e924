/**
 * The service proxy of one node: watches Services, EndpointSlices and pods with host ports, and keeps the dataplane up to date with them.
 * It also applies the network policies of the node's pods.
 *
 * Promise: a new connection goes to an endpoint that the API server calls ready. The served ports follow the Services: the proxy never
 * keeps a port of a removed service. Losing the API server changes nothing: the last known table stays in force.
 */
import { type EndpointSlice, type Service, endpointSlices, nodes, pods, services } from '@flotilla/api';
import { type Informer, createEventRecorder, createInformer, type ApiClient } from '@flotilla/api-client';
import {
  OperatingError,
  createTaskGroup,
  markHandled,
  errorMessageOf,
  ownNetwork,
  systemClock,
  type Clock,
  type NetworkAccess,
  type Logger,
  type Running,
  type Suspects,
} from '@flotilla/base';
import type { Metrics } from '@flotilla/base/metrics';
import { createTableKeeper } from '@flotilla/linux';
import { createServiceEvents } from './service-events.ts';
import { type Dataplane, withLocalhostIn } from './table/dataplane.ts';
import { createExternalIpFilter } from './external-ips.ts';
import { type NamedAddresses, followFurtherAddresses } from './further-addresses.ts';
import { type HealthCheck, createHealthServers, healthChecks } from './health-checks.ts';
import { proxyMetrics } from './metrics.ts';
import { nftablesDataplane, nftablesProblem, usableFamilies } from './nftables/dataplane.ts';
import type { ProxyMode } from './options.ts';
import { keepPolicies } from './policy/policies.ts';
import { type PortClaim, createPortClashes } from './port-clashes.ts';
import { keepServedStatus } from './served-status.ts';
import { type RouteTable, routeKey } from './table/route.ts';
import { serviceTable } from './table/service-table.ts';
import { userspaceDataplane } from './userspace/dataplane.ts';

export interface ProxyOptions {
  readonly nodeName: string;
  /** The proxy does not close it. */
  readonly client: ApiClient;
  /** Default: `userspace`. */
  readonly mode?: ProxyMode;
  /** The addresses on which node ports and host ports are served. Default: 127.0.0.1. */
  readonly nodePortAddresses?: readonly string[];
  /** The cluster's pod CIDRs. */
  readonly clusterRanges?: readonly string[];
  /**
   * Makes this a host-side proxy outside the cluster network: it reaches pods through this access, and serves only load
   * balancers, node ports and host ports. It reports in each Service's conditions where it serves it.
   */
  readonly clusterNetwork?: NetworkAccess;
  /** Whether load balancers and node ports are left to a host-side proxy. Default: false. */
  readonly clusterOnly?: boolean;
  /** The nodes whose pods' host ports are served. Default: `nodeName`. */
  readonly hostPortNodes?: readonly string[];
  /** Whether `nodePortAddresses` serve the built-in load balancers. Default: false. */
  readonly nodeLoadBalancers?: boolean;
  /** Makes the machine's other addresses serve as the ConfigMap `addressSettings` says. Default: they serve nothing. */
  readonly furtherAddresses?: NamedAddresses | undefined;
  /** Ports of the machine's addresses that no Service gets even while nothing listens there, such as `6443/TCP`. Default: none. */
  readonly reservedPorts?: readonly string[];
  /** Whether `externalIPs` are served only if the ConfigMap `externalIpAllowList` allows them. Default: false. */
  readonly needsExternalIpAllowList?: boolean;
  /** Nodes whose endpoints are avoided. Default: none. */
  readonly suspects?: Suspects | undefined;
  /** The address of this machine's DNS server. It ends with the proxy, so `close` sends `kube-dns` back to its listed endpoints. */
  readonly localDns?: string | undefined;
  /** Called with the reason while the proxy's nftables rules can't be written or repaired, and with undefined afterwards. */
  readonly onRulesProblem?: ((problem: string | undefined) => void) | undefined;
  /** Called once, after the first attempt to bring the kernel's rules in line with the NetworkPolicies. */
  readonly onPoliciesLoaded?: (() => void) | undefined;
  /** Takes the proxy's metrics. Default: none are recorded. */
  readonly metrics?: Metrics | undefined;
  readonly logger: Logger;
  readonly clock?: Clock;
}

export interface Proxy extends Running {
  /** Resolves once the first Service table is applied: every port has a listener, here or in another proxy. */
  readonly synced: Promise<void>;
  /** The served routes, as `TCP 127.30.0.1:80`; `listening` is false while another proxy on the machine holds the port. */
  routes: Dataplane['routes'];
}

/** The time until the next try after a dataplane could not be changed. */
const retryMs = 1_000;
const zoneLabel = 'topology.kubernetes.io/zone';

/** @throws OperatingError `NFTABLES_UNAVAILABLE` if the mode needs nftables and it is unavailable */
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
    services: createInformer(client, services, common),
    slices: createInformer(client, endpointSlices, common),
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
  const currentTable = (): RouteTable => {
    const [node] = informers.nodes.list();
    const slices = informers.slices.list();
    return serviceTable({
      services: isOutside ? informers.services.list() : externalIps.apply(informers.services.list()),
      slices: localDns === undefined || group.signal.aborted ? slices : withLocalDns(slices, localDns),
      pods: podsByNode.flatMap((informer) => informer.list()),
      nodePortAddresses,
      furtherAddresses: further?.current(),
      node: isOutside ? undefined : { name: nodeName, zone: node?.metadata.labels?.[zoneLabel] },
      clusterAddresses: !isOutside,
      clusterOnly: options.clusterOnly,
      nodeLoadBalancers,
      suspects: suspects?.current(),
      onClash,
      onSubset,
    });
  };
  const apply = async (): Promise<void> => {
    const succeeded = metrics?.beginSync();
    const table = currentTable();
    served?.follow(table);
    try {
      const input = { services: informers.services.list(), slices: informers.slices.list(), nodeName };
      health.update(isOutside ? [] : clashes.withFreePorts(healthChecks(input)));
      await dataplane.apply(clashes.withoutClashes(table));
      succeeded?.();
    } catch (error) {
      logger.warn('failed to sync Services', { reason: errorMessageOf(error) });
      clock.after(retryMs, schedule, { unref: true });
    }
  };
  const converge = async (): Promise<void> => {
    await Promise.all([externalIps.prepare(informers.services.list()), further?.prepare(informers.services.list())]);
    scheduled = false;
    if (group.signal.aborted) return;
    await apply();
  };
  /** A burst of changes causes only one rebuild of the table. */
  const schedule = (): void => {
    if (scheduled || !all.every((informer) => informer.hasSynced())) return;
    scheduled = true;
    setImmediate(() => void converge());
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
    if (localDns !== undefined && all.every((informer) => informer.hasSynced())) await apply();
    clashes.close();
    events.close();
    await Promise.all([dataplane.close(), health.close(), keeper.close()]);
  };
  return {
    synced,
    stopped: group.stopped,
    routes: () => dataplane.routes(),
    close: () => (closing ??= close()),
  };
}

/** Functions that leave out the routes and health checks whose ports another program of the machine uses. */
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
  /** A host-side proxy learns of a clash when its socket fails to bind, and reports it in the Service's status. */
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
 * Each machine has a DNS server of its own, so that name resolution depends on no other machine.
 * Makes `address` the only endpoint of the Service `kube-dns`, unless its endpoints are pods: somebody has then installed another server.
 */
function withLocalDns(slices: readonly EndpointSlice[], address: string): readonly EndpointSlice[] {
  return slices.map((slice) => {
    const { namespace, labels } = slice.metadata;
    const isDns = namespace === 'kube-system' && labels?.['kubernetes.io/service-name'] === 'kube-dns';
    return isDns && slice.endpoints.every(({ targetRef }) => !targetRef)
      ? { ...slice, endpoints: [{ addresses: [address] }] }
      : slice;
  });
}
