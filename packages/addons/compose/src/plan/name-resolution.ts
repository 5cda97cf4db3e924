/**
 * How the replicas of a service resolve names: their hostname, /etc/hosts and /etc/resolv.conf.
 *
 * A service with name servers of its own asks only those, from its own network, so that a VPN carries its queries too. They don't know the
 * other services. So the controller writes those names on the service's headless Service, and the kubelet keeps them in /etc/hosts.
 */
import {
  type DockerOptions,
  type HostEntry,
  type Pod,
  type PodSpec,
  type Service,
  type StringMap,
  dockerAnnotations,
  hostGateway,
  isFinished,
  isTerminating,
} from '@flotilla/api';
import { memoizedWeakly } from '@flotilla/base';
import { serviceLabel } from '../stack-service/names.ts';
import type { Task } from '../stack-service/stack-service.ts';
import { aliasesOf, networkAttachmentsOf } from './network.ts';
import type { Subject } from './subject.ts';

/** The annotations of an object may have 256 KiB in all. */
const hostsMaxLength = 100_000;

const isDnsLabel = (name: string): boolean => /^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/.test(name);

/** Whether `hostAliases` allows the entry. */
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

/** The settings for names that a pod's spec can't express. */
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
  /** Returns the Services of all StackServices in a namespace. */
  readonly servicesIn: (namespace: string) => readonly Service[];
  /** Returns the pods of the StackService that a Service is part of. */
  readonly podsOf: (service: Service) => readonly Pod[];
}

/** Returns the annotation with the names of the other services. As in the cluster DNS, the first network that has a name decides. */
export function hostsAnnotation(subject: Subject, neighborhood: Neighborhood): StringMap {
  if (!hasNamesInHosts(subject.spec.task)) return {};
  /** Name → the network that has given it its addresses. The service's own names are not taken from any. */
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
  return { [dockerAnnotations.hosts]: lines.sort().join('\n') };
}

/** It is lazy, because a tenant's services may have millions of pairs of a name and an address. */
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
      for (const [index, address] of (clusterIP === 'None' ? addressesOfPods(podsOf(service)) : clusterIPs).entries())
        for (const alias of aliases) yield { name: alias.replace(/#$/, String(index + 1)), address, network };
    }
  }
}

function addressesOfPods(pods: readonly Pod[]): readonly string[] {
  const running = pods.filter((pod) => !isFinished(pod) && !isTerminating(pod));
  return running.flatMap(({ status }) => status?.podIP || []).sort();
}

const aliasesByNetwork = memoizedWeakly(({ metadata }: Service): ReadonlyMap<string, readonly string[]> => {
  const byNetwork = new Map<string, string[]>();
  for (const entry of metadata.annotations?.[dockerAnnotations.aliases]?.split(',') ?? []) {
    const dot = entry.lastIndexOf('.');
    if (dot < 0 || entry.startsWith('tasks.')) continue;
    const aliases = byNetwork.get(entry.slice(dot + 1)) ?? [];
    byNetwork.set(entry.slice(dot + 1), aliases);
    aliases.push(entry.slice(0, dot));
  }
  return byNetwork;
});
