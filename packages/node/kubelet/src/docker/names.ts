/** Applies the `DockerOptions` for a pod's hostname, its /etc/hosts and its DNS search domains. */
import { createHash } from 'node:crypto';
import {
  type Pod,
  type Service,
  dockerOptionsOf,
  dockerServiceOptionsOf,
  hostGateway,
  readDockerOptions,
  toShortContainerId,
} from '@flotilla/api';
import { createWorkQueue, keyOf, runWorkers } from '@flotilla/api-client';
import type { Clock, Logger } from '@flotilla/base';
interface Names {
  readonly hostname: string;
  readonly aliases: readonly string[];
}

/** @throws OperatingError `CONTAINER_CONFIG` if the pod's Docker options are invalid */
export function withDockerNames(pod: Pod, usual: Names): Names {
  const { hostname = replicaHostname(pod), domainName } = readDockerOptions(pod);
  if (pod.spec.hostNetwork === true || (hostname ?? domainName) === undefined) return usual;
  const own = hostname ?? usual.hostname;
  const full = domainName === undefined ? own : `${own}.${domainName}`;
  return { hostname: own, aliases: [...new Set([full, own, own.replace(/\..*/, '')])] };
}

function replicaHostname(pod: Pod): string | undefined {
  const { replica } = dockerOptionsOf(pod);
  if (!replica || pod.spec.hostname) return undefined;
  const { id, isPerNode } = replica;
  return isPerNode ? toShortContainerId(createHash('sha256').update(`${id} ${pod.spec.nodeName}`).digest('hex')) : id;
}

interface HostsSources {
  readonly pod: Pod;
  readonly addresses: readonly string[];
  readonly nodeAddress?: string | undefined;
  readonly services?: readonly Service[];
}

export function dockerHostsLines({ pod, addresses, nodeAddress, services = [] }: HostsSources): readonly string[] {
  const { hosts = [], ownNames = [], hostsFrom } = readDockerOptions(pod);
  const source = hostsFrom
    ? services.find(({ metadata }) => metadata.name === hostsFrom && metadata.namespace === pod.metadata.namespace)
    : undefined;
  return [
    ...hosts.map(({ name, address }) => `${address === hostGateway ? nodeAddress : address}\t${name}`),
    ...ownNames.flatMap((name) => addresses.map((address) => `${address}\t${name}`)),
    ...((source && dockerServiceOptionsOf(source)?.hosts) ?? []),
  ];
}

/**
 * Returns the DNS search domain under which the aliases on the pod's Docker networks resolve, e.g.
 * `front.back.2.shop.net.cluster.local`. The list is empty if the pod has no such networks or the name would be too
 * long.
 */
export function networkDomains(pod: Pod, clusterDomain: string): readonly string[] {
  const { searchedNetworks: names = [] } = dockerOptionsOf(pod);
  const domain = [...names, names.length, pod.metadata.namespace, 'net', clusterDomain].join('.');
  return names.length === 0 || domain.length > 253 ? [] : [domain];
}

interface FollowHostsOptions {
  readonly services: { list(): readonly Service[]; onChange(listener: (service: Service) => void): void };
  readonly configs: { updateHosts(service: { readonly namespace: string; readonly name: string }): Promise<void> };
  /** Resolves when the kubelet has listed the node's pods. */
  waitForPods(signal: AbortSignal): Promise<void>;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Updates the pods' /etc/hosts whenever their `hostsFrom` Service changes, until the signal is aborted. It first
 * applies any changes that were made while the kubelet was not running.
 */
export async function followHosts(options: FollowHostsOptions, signal: AbortSignal): Promise<void> {
  const { services, configs, clock, logger } = options;
  await options.waitForPods(signal);
  const queue = createWorkQueue({ clock });
  const enqueue = (service: Service): void => {
    if (dockerServiceOptionsOf(service)?.hosts) queue.add(keyOf(service));
  };
  services.onChange(enqueue);
  services.list().forEach(enqueue);
  const reconcile = (key: string): Promise<void> => {
    const [namespace = '', name = ''] = key.split('/');
    return configs.updateHosts({ namespace, name });
  };
  await runWorkers(queue, { workers: 1, reconcile, signal, logger }).finally(() => queue.close());
}
