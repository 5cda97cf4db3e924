/**
 * Enforces NetworkPolicies on a node. It starts watching the cluster's pods only after the first NetworkPolicy appears.
 */
import {
  type EndpointSlice,
  type NetworkPolicy,
  type Pod,
  deepEqual,
  endpointSlices,
  isTerminating,
  namespaces,
  networkPolicies,
  nodes,
  pods,
} from '@flotilla/api';
import { type ApiClient, type EventRecorder, createInformer } from '@flotilla/api-client';
import {
  type Clock,
  type IpFamily,
  type Logger,
  type TaskGroup,
  errorMessageOf,
  ipFamilyOf,
  ipNumber,
  ipText,
  retry,
} from '@flotilla/base';
import type { TableKeeper } from '@flotilla/linux';
import { type CompiledPolicies, compilePolicies, namespaceSizeMax } from './compile-policies.ts';
import { podAddresses } from './pod-index.ts';
import { createPolicyLoader } from './policy-loader.ts';
import { createPolicyTable, createSourceTable } from './policy-table.ts';
import { type UnenforcedPolicies, selectRestrictingPolicies } from './unenforced.ts';
import { type Vacated, trackVacatedAddresses } from './vacated-addresses.ts';

export interface PoliciesOptions {
  readonly nodeName: string;
  readonly client: ApiClient;
  readonly events: EventRecorder;
  /** The IP families for which this node can write nftables rules. */
  readonly families: readonly IpFamily[];
  readonly keeper: TableKeeper;
  /** The reason why this node cannot enforce NetworkPolicies, or undefined if it can. */
  readonly problem: string | undefined;
  /**
   * Called after the first attempt to write the nftables rules that is made while the node's pod CIDRs are known, or
   * when the initial list shows that there is no NetworkPolicy. Called again whenever its argument may have changed.
   */
  readonly onLoaded: ((unenforced: UnenforcedPolicies | undefined) => void) | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

// oxlint-disable-next-line max-lines-per-function -- one state machine, which decides when the rules are rewritten
export function keepPolicies(
  group: TaskGroup,
  { nodeName, client, events, families, keeper, problem, onLoaded, clock, logger }: PoliciesOptions,
): void {
  const known = createInformer(client, networkPolicies, { clock, logger });
  const others = [
    createInformer(client, namespaces, { clock, logger }),
    createInformer(client, pods, { clock, logger }),
    createInformer(client, endpointSlices, { clock, logger, ...dnsSlices }),
    createInformer(client, nodes, { clock, logger, fieldSelector: `metadata.name=${nodeName}` }),
  ] as const;
  const [spaces, allPods, dns, ownNode] = others;
  const warn = warnOncePerPolicy(events);
  const { tables, load } = createRuleLoader(
    { nodeName, families, keeper, clock },
    { warn, onRetryDue: () => schedule() },
  );
  let isFollowing = false;
  let isStale = false;
  let isSettling = false;
  let isReportedAsEnforced = false;
  let areSourcesUnchecked = false;
  const reportLoaded = (failure = problem): void => {
    if (group.signal.aborted || (failure === undefined && isReportedAsEnforced)) return;
    isReportedAsEnforced = failure === undefined;
    onLoaded?.(
      failure === undefined ? undefined : { problem: failure, policies: selectRestrictingPolicies(known.list()) },
    );
  };

  /**
   * Removes the policy tables of an earlier proxy process if no NetworkPolicy exists. If the last policy was deleted
   * while no proxy was running, its rules would otherwise stay in effect.
   */
  const liftLeftOvers = async (): Promise<void> => {
    await known.waitForSync(group.signal);
    if (!isFollowing) await Promise.all(tables.map(({ table }) => table.removeLeftOver()));
  };
  const begun = liftLeftOvers().catch((error: unknown) => {
    if (group.signal.aborted) return;
    logger.warn('stale NetworkPolicy rules may still be in effect', { reason: errorMessageOf(error) });
  });

  // The anti-spoofing tables are written even if there is no NetworkPolicy, because the per-pod limits on outgoing
  // connections also identify a pod by its source address.
  const sourceTables =
    problem === undefined ? families.map((family) => ({ family, table: createSourceTable(family, keeper) })) : [];
  const checkSources = () => Promise.all(sourceTables.map(({ table }) => table.apply([])));
  const checkingSources = checkSources().catch((error: unknown) => {
    logger.warn('pods can bypass NetworkPolicies by spoofing addresses', { reason: errorMessageOf(error) });
    areSourcesUnchecked = true;
  });
  group.run('the start without NetworkPolicies', async () => {
    await Promise.all([begun, checkingSources]);
    if (!isFollowing) reportLoaded();
  });
  const vacated = trackVacatedAddresses({ tables: sourceTables, clock, logger });

  const rewrite = async (): Promise<(address: Vacated) => boolean> => {
    // A policy means nothing while a pod can forge its address.
    if (areSourcesUnchecked) await checkSources();
    areSourcesUnchecked = false;
    const podCidrs = ownNode.list().flatMap(({ spec }) => spec.podCIDRs ?? []);
    const peers = [...dnsServersAsPods(dns.list()), ...allPods.list()];
    const input = { policies: known.list(), namespaces: spaces.list(), pods: peers, nodeName };
    return await load(input, podCidrs);
  };
  /**
   * Rewrites the rules until they are up to date. All changes that arrive during one rewrite are handled by a single
   * further rewrite.
   */
  const settle = async (): Promise<void> => {
    await Promise.all([begun, checkingSources]);
    await Promise.all(others.map((informer) => informer.waitForSync(group.signal)));
    const writeUntilCurrent = async (): Promise<void> => {
      while (isStale && !group.signal.aborted) {
        isStale = false;
        const knowsPodRanges = ownNode.list().some(({ spec }) => spec.podCIDRs?.[0] !== undefined);
        await vacated.during(rewrite).catch((error: unknown) => {
          isStale = true;
          reportLoaded(`the kernel rejected its rules (${errorMessageOf(error)})`);
          throw error;
        });
        if (knowsPodRanges) reportLoaded();
      }
      isSettling = false;
    };
    const warning = { logger, message: 'NetworkPolicies are not being enforced' };
    // Only the abort ends the attempts.
    await retry(writeUntilCurrent, { clock, signal: group.signal, backoff: 5_000, warning }).catch(() => undefined);
  };
  const schedule = (): void => {
    isStale = true;
    if (isSettling || group.signal.aborted) return;
    isSettling = true;
    group.run('NetworkPolicies', settle);
  };
  const podChanged = (old: Pod, pod: Pod | undefined): void => {
    const kept = pod && pod.metadata.uid === old.metadata.uid ? podAddresses(pod) : [];
    for (const address of podAddresses(old).filter((one) => !kept.includes(one))) {
      vacated.add(ipText(ipNumber(address) ?? 0n, ipFamilyOf(address)), { wasOnNode: old.spec.nodeName === nodeName });
    }
    if (!pod || !deepEqual(policyView(old), policyView(pod))) schedule();
  };
  const follow = (): void => {
    if (isFollowing) return schedule();
    isFollowing = true;
    for (const informer of [spaces, dns, ownNode])
      informer.onChange({ added: schedule, updated: schedule, deleted: schedule });
    allPods.onChange({ added: schedule, updated: podChanged, deleted: (pod) => podChanged(pod, undefined) });
    for (const informer of others) informer.start(group);
    schedule();
  };
  const reportChange = (): void => {
    if (known.hasSynced()) reportLoaded();
  };
  known.onChange(
    problem === undefined
      ? { added: follow, updated: follow, deleted: follow }
      : {
          added(policy) {
            const message = `node ${nodeName} does not enforce NetworkPolicies: ${problem}`;
            events.record(policy, { type: 'Warning', reason: 'NetworkPolicyNotEnforced', message });
            reportChange();
          },
          updated: reportChange,
          deleted: reportChange,
        },
  );
  known.start(group);
}

const tooLarge = `the policies of its namespace need more than ${namespaceSizeMax} rules and addresses; use fewer policies or selectors`;

/**
 * Returns the fields of a pod that can change and that affect NetworkPolicy rules. Other pod updates trigger no
 * rewrite.
 */
function policyView(pod: Pod): readonly unknown[] {
  return [pod.metadata.uid, pod.metadata.labels, pod.spec.nodeName, isTerminating(pod), podAddresses(pod)];
}

function peerAddresses(compiled: readonly CompiledPolicies[]): ReadonlySet<string> {
  return new Set(
    compiled.flatMap(({ index, peers, input }) =>
      index.list(peers).map(({ address }) => ipText(address, input.family)),
    ),
  );
}

/**
 * Returns a function that records a Warning Event on a NetworkPolicy, at most once per reason and version of the
 * policy.
 */
function warnOncePerPolicy(events: EventRecorder): (policy: NetworkPolicy, reason: string, message: string) => void {
  const recorded = new WeakMap<NetworkPolicy, readonly string[]>();
  return (policy, reason, message) => {
    const reasons = recorded.get(policy) ?? [];
    if (reasons.includes(reason)) return;
    recorded.set(policy, [...reasons, reason]);
    events.record(
      { ...policy, apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy' },
      { type: 'Warning', reason, message },
    );
  };
}

const dnsNamespace = 'kube-system';

/** Informer options that select the EndpointSlices of the `kube-dns` Service. */
const dnsSlices = { namespace: dnsNamespace, labelSelector: 'kubernetes.io/service-name=kube-dns' };

/**
 * Returns a placeholder pod, without a node, for each DNS server that is not a pod, such as those of `flotilla up`.
 * Most egress policies allow DNS by selecting the `k8s-app: kube-dns` pods in `kube-system`, and would otherwise block
 * these servers.
 */
function dnsServersAsPods(slices: readonly EndpointSlice[]): readonly Pod[] {
  return slices.flatMap(({ endpoints, ports }) => {
    const named = ports.map(({ name, protocol, port = 0 }) => ({ name, protocol, containerPort: port }));
    return endpoints
      .filter(({ targetRef }) => !targetRef)
      .map(({ addresses: [podIP] }) => ({
        apiVersion: 'v1',
        kind: 'Pod',
        metadata: { name: 'kube-dns', namespace: dnsNamespace, labels: { 'k8s-app': 'kube-dns' } },
        spec: { containers: [{ name: 'dns', ports: named }] },
        status: { podIP },
      }));
  });
}

/**
 * Creates the policy table of each IP family, and a `load` function that compiles the policies and writes them to these
 * tables.
 */
function createRuleLoader(
  { nodeName, families, keeper, clock }: Pick<PoliciesOptions, 'nodeName' | 'families' | 'keeper' | 'clock'>,
  { warn, onRetryDue }: { readonly warn: ReturnType<typeof warnOncePerPolicy>; readonly onRetryDue: () => void },
) {
  const warnNotLoaded = (policy: NetworkPolicy, why: string): void =>
    warn(
      policy,
      'NetworkPolicyNotLoaded',
      `on node ${nodeName} the policy isolates its pods but allows nothing: ${why}`,
    );
  const tables = families.map((family) => {
    const table = createPolicyTable(family, keeper);
    const onRefused = (policy: NetworkPolicy, reason: string): void =>
      warnNotLoaded(policy, `the kernel refused its rules (${reason}); make the policy smaller`);
    return { family, table, loader: createPolicyLoader({ table, clock, onRefused, onRetryDue }) };
  });
  const compiled = new Map<IpFamily, CompiledPolicies>();
  /**
   * Compiles and loads the policies. Resolves to a predicate that tells, for an address that a pod has released,
   * whether its conntrack entries must be deleted.
   */
  const load = async (
    input: Omit<Parameters<typeof compilePolicies>[0], 'family'>,
    podCidrs: readonly string[],
  ): Promise<(address: Vacated) => boolean> => {
    const before = [...compiled.values()];
    for (const { family, loader } of tables) {
      const next = await compilePolicies({ ...input, family }, compiled.get(family));
      await loader.load(next, podCidrs);
      compiled.set(family, next);
      for (const { policy, allowance } of [...next.byNamespace.values()].flat())
        if (!allowance) warnNotLoaded(policy, tooLarge);
    }
    let formerPeers: ReadonlySet<string> | undefined;
    return ({ address, wasOnNode }) =>
      input.policies.length > 0 && (wasOnNode || (formerPeers ??= peerAddresses(before)).has(address));
  };
  return { tables, load };
}
