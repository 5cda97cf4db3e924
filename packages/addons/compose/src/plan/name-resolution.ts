/**
 * Configures name resolution for a service's replicas: their hostname, /etc/hosts and /etc/resolv.conf.
 *
 * A service with custom DNS servers queries only those servers, from its own network namespace, so that its queries
 * also go through a VPN that it uses. Those servers cannot resolve the other services. So the controller writes the
 * other services' names and addresses into an annotation on the service's headless Service, and the kubelet copies them
 * into /etc/hosts.
 */
import { slotLabel } from '../stack-service/names.ts';
import {
  type DockerOptions,
  type HostEntry,
  type Pod,
  type PodSpec,
  type Service,
  dockerServiceOptionsOf,
  hostGateway,
  isFinished,
  isTerminating,
  serviceLabel,
} from '@flotilla/api';
import { memoizedWeakly } from '@flotilla/base';
import type { Task } from '../stack-service/stack-service.ts';
import { aliasesOf, networkAttachmentsOf } from './network.ts';
import type { Subject } from './subject.ts';

/**
 * The maximum length of all lines for /etc/hosts. It stays well below the limit of 256 KiB for all annotations of an
 * object.
 */
const hostsMaxLength = 100_000;

const isDnsLabel = (name: string): boolean => /^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/.test(name);

/** Returns true if the entry is valid in a pod's `hostAliases` field. */
const isHostAlias = ({ name, address }: HostEntry): boolean =>
  address !== hostGateway && name.split('.').every(isDnsLabel);

export function hasNamesInHosts(task: Task): boolean {
  return Boolean(task.dns?.length) && networkAttachmentsOf(task).length > 0;
}

function extraHostsOf({ spec, cluster }: Subject): readonly HostEntry[] | undefined {
  const machine = cluster.host?.machine ?? hostGateway;
  return spec.task.extraHosts?.map(({ name, address }) => ({
    name,
    address: address === hostGateway ? machine : address,
  }));
}

export function nameFields(subject: Subject): Pick<PodSpec, 'hostname' | 'hostAliases' | 'dnsPolicy' | 'dnsConfig'> {
  const { hostname, dns, dnsSearch, dnsOptions } = subject.spec.task;
  const options = dnsOptions?.map((option) => {
    const [name, value] = option.split(':');
    return { name, value };
  });
  return {
    hostname: isDnsLabel(hostname ?? '') ? hostname : undefined,
    hostAliases: extraHostsOf(subject)
      ?.filter(isHostAlias)
      .map(({ name, address }) => ({ ip: address, hostnames: [name] })),
    dnsPolicy: dns?.length ? 'None' : undefined,
    dnsConfig: (dns ?? dnsSearch ?? options) && { nameservers: dns, searches: dnsSearch, options },
  };
}

/**
 * Returns the hostname and /etc/hosts settings that a pod spec cannot express. They are passed to Flotilla's kubelet as
 * Docker options.
 */
export function nameOptions(subject: Subject): DockerOptions {
  const { task } = subject.spec;
  const hosts = extraHostsOf(subject)?.filter((entry) => !isHostAlias(entry));
  return {
    hostname: task.hostname && !isDnsLabel(task.hostname) ? task.hostname : undefined,
    domainName: task.domainName,
    hosts: hosts?.length ? hosts : undefined,
    ...(hasNamesInHosts(task) && {
      ownNames: [...new Set(aliasesOf(subject).map(({ alias }) => alias))],
      hostsFrom: subject.name,
    }),
  };
}

export interface Neighborhood {
  /** Returns the Services that belong to any StackService in the namespace. */
  readonly servicesIn: (namespace: string) => readonly Service[];
  /** Returns the pods of the StackService that the given Service belongs to. */
  readonly podsOf: (service: Service) => readonly Pod[];
}

/**
 * Returns the lines of /etc/hosts with the other services' addresses and names. If a name exists on several
 * networks, the first network wins, as it does in cluster DNS.
 */
export function listNeighborHosts(subject: Subject, neighborhood: Neighborhood): readonly string[] | undefined {
  if (!hasNamesInHosts(subject.spec.task)) return undefined;
  /**
   * Maps each host name to the network in which it is resolved. The service's own names map to `''`, so that no other
   * service can claim them.
   */
  const givenBy = new Map(aliasesOf(subject).map(({ alias }) => [alias, '']));
  const lines: string[] = [];
  let length = 0;
  for (const { name, address, network } of listNeighbors(subject, neighborhood)) {
    length += address.length + name.length + 2;
    if (length > hostsMaxLength) break;
    if ((givenBy.get(name) ?? network) !== network) continue;
    givenBy.set(name, network);
    lines.push(`${address} ${name}`);
  }
  return lines.sort();
}

/**
 * Yields every name, address and network of the other services that share a network with this service. It is a
 * generator because a tenant's services may have millions of name-address pairs.
 */
function* listNeighbors({ namespace = '', name, spec, cluster }: Subject, { servicesIn, podsOf }: Neighborhood) {
  const isOwn = ({ metadata }: Service): boolean =>
    metadata.namespace === namespace && metadata.labels?.[serviceLabel] === name;
  for (const { name: network } of networkAttachmentsOf(spec.task)) {
    const sources = [{ namespace, network }, ...(cluster.membersOf?.(network) ?? [])].flatMap((member) =>
      servicesIn(member.namespace).map((service) => ({
        service,
        aliases: aliasesByNetwork(service).get(member.network),
      })),
    );
    for (const { service, aliases } of sources) {
      if (!aliases || isOwn(service)) continue;
      const { clusterIP, clusterIPs = [] } = service.spec;
      for (const [index, address] of (clusterIP === 'None'
        ? addressesOfPods(service, podsOf(service))
        : clusterIPs
      ).entries())
        for (const alias of aliases) yield { name: alias.replace(/#$/, String(index + 1)), address, network };
    }
  }
}

function addressesOfPods({ spec }: Service, pods: readonly Pod[]): readonly string[] {
  const slot = spec.selector?.[slotLabel];
  const selected = slot === undefined ? pods : pods.filter(({ metadata }) => metadata.labels?.[slotLabel] === slot);
  const running = selected.filter((pod) => !isFinished(pod) && !isTerminating(pod));
  return running.flatMap(({ status }) => status?.podIP || []).sort();
}

const aliasesByNetwork = memoizedWeakly(({ metadata }: Service): ReadonlyMap<string, readonly string[]> => {
  const byNetwork = new Map<string, string[]>();
  for (const entry of dockerServiceOptionsOf({ metadata })?.aliases ?? []) {
    const dot = entry.lastIndexOf('.');
    if (dot < 0 || entry.startsWith('tasks.')) continue;
    const aliases = byNetwork.get(entry.slice(dot + 1)) ?? [];
    byNetwork.set(entry.slice(dot + 1), aliases);
    aliases.push(entry.slice(0, dot));
  }
  return byNetwork;
});
