/**
 * Filters the `externalIPs` of Services: removes the addresses that this node must not serve, and reports each rejected
 * address so that the Service gets an Event.
 */
import {
  type ExternalIpRules,
  type Node,
  type Service,
  collectClusterIps,
  configMaps,
  deepEqual,
  externalIpAllowList,
  judgeExternalIps,
  nodes,
  parseAllowList,
} from '@flotilla/api';
import { type ApiClient, createInformer } from '@flotilla/api-client';
import { type Clock, type Logger, type TaskGroup, parseIpRange, shortIpv6, sleep } from '@flotilla/base';

export interface ExternalIpFilter {
  /**
   * Waits until the ConfigMap that lists the allowed external IPs has been loaded, if any of the Services has external
   * IPs that need it. Resolves after 10 s at the latest; no external IP is then served until the list arrives.
   */
  prepare(services: readonly Service[]): Promise<void>;
  /**
   * Returns the Services with `externalIPs` reduced to the addresses that this node serves. A Service whose result has
   * not changed is returned as the same object as in the previous call.
   */
  apply(services: readonly Service[]): readonly Service[];
}

export interface ExternalIpOptions {
  readonly nodeName: string;
  readonly client: ApiClient;
  readonly needsAllowList: boolean;
  /** The cluster's pod CIDRs. */
  readonly clusterRanges: readonly string[];
  readonly virtualAddress: string | undefined;
  readonly onRefused: (service: Service, message: string) => void;
  /** Called when the allow list or the Nodes' addresses change, so that the caller runs `apply` again. */
  readonly onChange: () => void;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Maximum wait for the allow list. Without a limit, a node that is not permitted to read the list would never serve any
 * Service.
 */
const syncTimeoutMs = 10_000;

const hasExternalIps = ({ spec }: Service): boolean => (spec.externalIPs ?? []).length > 0;

export function createExternalIpFilter(group: TaskGroup, options: ExternalIpOptions): ExternalIpFilter {
  const { nodeName, client, needsAllowList, clusterRanges, virtualAddress, onRefused, onChange, clock, logger } =
    options;
  const { namespace, name } = externalIpAllowList;
  const lists = createInformer(client, configMaps, {
    clock,
    logger,
    namespace,
    fieldSelector: `metadata.name=${name}`,
  });
  const allNodes = createInformer(client, nodes, { clock, logger, transform: addressesOnly });
  const podRanges = clusterRanges.flatMap((cidr) => parseIpRange(cidr) ?? []);
  const results = new WeakMap<Service, { readonly filtered: Service; readonly problems: readonly string[] }>();
  let syncing: Promise<unknown> | undefined;

  /**
   * Starts watching the allow list and the Nodes, and resolves when both have synced or the wait times out. It is
   * called only on demand, because most clusters use no external IPs.
   */
  const follow = (): Promise<unknown> => {
    lists.onChange({ added: onChange, updated: onChange, deleted: onChange });
    const updated = (old: Node, node: Node): void => {
      if (!deepEqual(old.status, node.status)) onChange();
    };
    allNodes.onChange({ added: onChange, updated, deleted: onChange });
    for (const informer of [lists, allNodes]) informer.start(group);
    const synced = new AbortController();
    group.run('external IPs', async (signal) => {
      await Promise.all([lists.waitForSync(signal), allNodes.waitForSync(signal)]).finally(() => synced.abort());
      onChange();
    });
    return sleep(clock, syncTimeoutMs, synced.signal);
  };
  const filter = (service: Service, rules: ExternalIpRules, elsewhere: ReadonlySet<string>): Service => {
    const { served, problems } = judgeExternalIps(service, rules);
    const externalIPs = served.filter((address) => !elsewhere.has(address));
    const known = results.get(service);
    for (const problem of problems) if (known?.problems.includes(problem) !== true) onRefused(service, problem);
    const isSame = known !== undefined && deepEqual(known.filtered.spec.externalIPs, externalIPs);
    const filtered = isSame ? known.filtered : { ...service, spec: { ...service.spec, externalIPs } };
    results.set(service, { filtered, problems });
    return filtered;
  };

  return {
    async prepare(services) {
      if (needsAllowList && services.some(hasExternalIps)) await (syncing ??= follow());
    },
    apply(services) {
      if (!services.some(hasExternalIps)) return services;
      if (needsAllowList && !(lists.hasSynced() && allNodes.hasSynced())) {
        syncing ??= follow();
        return services.map((one) => (hasExternalIps(one) ? { ...one, spec: { ...one.spec, externalIPs: [] } } : one));
      }
      const allowList = needsAllowList ? parseAllowList(lists.list()[0]) : undefined;
      const rules = { allowList, podRanges, clusterIps: collectClusterIps(services), virtualAddress };
      // An external IP that is another node's address is served only by that node, because only that node knows which
      // ports are in use on the address.
      const others = allNodes.list().filter(({ metadata }) => metadata.name !== nodeName);
      const elsewhere = new Set(
        others.flatMap(({ status }) => (status?.addresses ?? []).map(({ address }) => shortIpv6(address))),
      );
      return services.map((service) => (hasExternalIps(service) ? filter(service, rules, elsewhere) : service));
    },
  };
}

function addressesOnly({ apiVersion, kind, metadata: { name, uid, resourceVersion }, status }: Node): Node {
  return {
    apiVersion,
    kind,
    metadata: { name, uid, resourceVersion },
    spec: {},
    status: { addresses: status?.addresses },
  };
}
