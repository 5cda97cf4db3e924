/** Removes from Services the `externalIPs` that this node must not serve, and tells their owners. */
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
  /** Resolves when the allow list is known, if one of the Services needs it. After 10 s it resolves anyway, and nothing is allowed. */
  prepare(services: readonly Service[]): Promise<void>;
  /** The same Services with only the served addresses. An unchanged result is the same object as in the last call. */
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
  /** Called when `apply` would give another result. */
  readonly onChange: () => void;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** The other Services must not wait for ever for a list that this node may not read. */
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

  /** Most clusters have no external IP, and then nothing is watched. */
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
      // Only the node that has an address knows which of its ports are in use. So the others leave that address to it.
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
