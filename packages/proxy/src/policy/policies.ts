/** Enforces the network policies of a node. It looks at the cluster's pods only once there is a policy. */
import { type EndpointSlice, type Pod, endpointSlices, namespaces, networkPolicies, nodes, pods } from '@flotilla/api';
import { type ApiClient, type EventRecorder, createInformer } from '@flotilla/api-client';
import { type Clock, type IpFamily, type Logger, type TaskGroup, messageOf } from '@flotilla/base';
import type { TableKeeper } from '@flotilla/linux';
import { createPolicyTable, createSourceTable, policyRuleset } from './policy-table.ts';

export interface PoliciesOptions {
  readonly nodeName: string;
  readonly client: ApiClient;
  readonly events: EventRecorder;
  /** The IP families of which this node has rules in the kernel. */
  readonly families: readonly IpFamily[];
  readonly keeper: TableKeeper;
  /** Why policies cannot be enforced here; undefined if they can. */
  readonly problem: string | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

export function keepPolicies(
  group: TaskGroup,
  { nodeName, client, events, families, keeper, problem, clock, logger }: PoliciesOptions,
): void {
  const known = createInformer(client, networkPolicies, { clock, logger });
  const others = [
    createInformer(client, namespaces, { clock, logger }),
    createInformer(client, pods, { clock, logger }),
    createInformer(client, endpointSlices, { clock, logger, ...dnsSlices }),
    createInformer(client, nodes, { clock, logger, fieldSelector: `metadata.name=${nodeName}` }),
  ] as const;
  const tables = families.map((family) => ({ family, table: createPolicyTable(family, keeper) }));
  let isFollowing = false;
  let isScheduled = false;

  /** The last policy may have been deleted while no proxy ran. Its rules are then still in force. */
  const liftLeftOvers = async (): Promise<void> => {
    await known.waitForSync(group.signal);
    if (!isFollowing) await Promise.all(tables.map(({ table }) => table.removeLeftOver()));
  };
  const begun = liftLeftOvers().catch((error: unknown) => {
    if (group.signal.aborted) return;
    logger.warn('stale NetworkPolicy rules may still be in effect', { reason: messageOf(error) });
  });

  // It does not wait for a policy: the limits of the egress know a pod by its address too.
  const sourceTables = problem === undefined ? families.map((family) => createSourceTable(family, keeper)) : [];
  const checkingSources = Promise.all(sourceTables.map((table) => table.apply([]))).catch((error: unknown) => {
    logger.warn('pods can bypass NetworkPolicies by spoofing addresses', { reason: messageOf(error) });
  });

  const settle = async (): Promise<void> => {
    await Promise.all([begun, checkingSources]);
    await Promise.all(others.map((informer) => informer.waitForSync(group.signal)));
    isScheduled = false;
    const [spaces, all, dns, own] = others;
    const podCidrs = own.list().flatMap(({ spec }) => spec.podCIDRs ?? []);
    const peers = [...dnsServersAsPods(dns.list()), ...all.list()];
    const input = { policies: known.list(), namespaces: spaces.list(), pods: peers, nodeName };
    await Promise.all(tables.map(({ family, table }) => table.apply(policyRuleset({ ...input, family }, podCidrs))));
  };
  /** A burst of changes causes only one rebuild of the table. */
  const schedule = (): void => {
    if (isScheduled || !isFollowing) return;
    isScheduled = true;
    settle().catch((error: unknown) => {
      isScheduled = false;
      if (group.signal.aborted) return;
      logger.warn('NetworkPolicies are not being enforced', { reason: messageOf(error) });
      clock.after(retryMs, schedule, { unref: true });
    });
  };
  const follow = (): void => {
    if (isFollowing) return schedule();
    isFollowing = true;
    for (const informer of others) {
      informer.onChange({ added: schedule, updated: schedule, deleted: schedule });
      informer.start(group);
    }
    schedule();
  };
  known.onChange(
    problem === undefined
      ? { added: follow, updated: follow, deleted: follow }
      : {
          added(policy) {
            const message = `node ${nodeName} does not enforce NetworkPolicies: ${problem}`;
            events.record(policy, { type: 'Warning', reason: 'NetworkPolicyNotEnforced', message });
          },
        },
  );
  known.start(group);
}

const retryMs = 5_000;

const dnsNamespace = 'kube-system';

/** Selects the slices of the cluster's DNS service. */
const dnsSlices = { namespace: dnsNamespace, labelSelector: 'kubernetes.io/service-name=kube-dns' };

/**
 * Most egress policies allow DNS by selecting the `k8s-app: kube-dns` pods of `kube-system`. The DNS servers of
 * `flotilla up` are not pods, so this returns a stand-in pod, without a node, for each of them.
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
