/** The caches of the controller, and the view of one StackService that its plans get. */
import {
  type KubeObject,
  type Service,
  daemonSets,
  deployments,
  events,
  findNetworkMembers,
  isControlledBy,
  jobs,
  listDockerNetworks,
  namespaces,
  networkPolicies,
  nodes,
  pods,
  services,
} from '@flotilla/api';
import {
  type Informer,
  type InformerOptions,
  type ResourceType,
  keyOf,
  nameKey,
  withoutManagedFields,
} from '@flotilla/api-client';
import type { ControllerTerm } from '@flotilla/api-client/controller';
import { memoizedWeakly } from '@flotilla/base';
import { hasNamesInHosts } from '../plan/name-resolution.ts';
import { managerLabel } from '../plan/placement.ts';
import type { PlanInput } from '../plan/plan.ts';
import type { LocalHost } from '../plan/subject.ts';
import { serviceLabel } from '../stack-service/names.ts';
import { type StackService, stackServices } from '../stack-service/stack-service.ts';

export type Caches = ReturnType<typeof createCaches>;

const byService = 'service';
export const byDependency = 'dependency';
export const byPort = 'port';
const byObject = 'object';
const byNamespace = 'namespace';
const byNetwork = 'network';
/** The namespace of a StackService that has the other services' names in /etc/hosts. */
const byHostsNamespace = 'hosts namespace';

/** The key of the StackService that an object is part of. */
export function stackServiceKeyOf({ metadata }: KubeObject): string {
  return nameKey({ namespace: metadata.namespace, name: metadata.labels?.[serviceLabel] ?? '' });
}

export function balancedPorts({ spec }: Service): readonly string[] {
  return spec.type === 'LoadBalancer' ? (spec.ports ?? []).map(({ port, protocol }) => `${port}/${protocol}`) : [];
}

/** The ports that the Service's load balancer has got, in the form of `balancedPorts`. */
const servedPorts = memoizedWeakly(({ status }: Service): ReadonlySet<string> => {
  const [first] = status?.loadBalancer?.ingress ?? [];
  return new Set(first?.ports?.map(({ port, protocol }) => `${port}/${protocol}`));
});

export function createCaches(term: ControllerTerm) {
  const parts = <T extends KubeObject>(
    type: ResourceType<T>,
    indexers: InformerOptions<T>['indexers'] = {},
  ): Informer<T> =>
    term.informer(type, {
      labelSelector: serviceLabel,
      indexers: { ...indexers, [byService]: (object) => [stackServiceKeyOf(object)] },
    });
  const dependenciesOf = ({ metadata: { namespace }, spec }: StackService): readonly string[] =>
    (spec.dependsOn ?? []).map(({ service }) => nameKey({ namespace, name: service }));
  const hostsNamespaceOf = ({ metadata, spec, status }: StackService): readonly string[] =>
    hasNamesInHosts((status?.currentSpec ?? spec).task) ? [metadata.namespace ?? ''] : [];
  return {
    stackServices: term.informer(stackServices, {
      indexers: { [byDependency]: dependenciesOf, [byHostsNamespace]: hostsNamespaceOf },
    }),
    namespaces: term.informer(namespaces, { indexers: { [byNetwork]: listDockerNetworks } }),
    nodes: term.informer(nodes, { transform: (node) => ({ ...withoutManagedFields(node), status: undefined }) }),
    events: term.informer(events, {
      fieldSelector: 'reason=FailedCreate',
      indexers: { [byObject]: ({ involvedObject }) => [involvedObject.uid ?? ''] },
    }),
    pods: parts(pods),
    /** The kinds that the controller writes, by name. */
    owned: {
      NetworkPolicy: parts(networkPolicies),
      Service: parts(services, {
        [byPort]: balancedPorts,
        [byNamespace]: ({ metadata }) => [metadata.namespace ?? ''],
      }),
      Deployment: parts(deployments),
      DaemonSet: parts(daemonSets),
      Job: parts(jobs),
    },
  };
}

export function ownedBy<T extends KubeObject>(informer: Informer<T>, service: StackService): readonly T[] {
  return informer.byIndex(byService, keyOf(service)).filter((object) => isControlledBy(object, service));
}

/** Returns the StackServices whose /etc/hosts may have the address of this Service or pod. */
export function findHostsReaders(
  caches: Caches,
  { metadata: { namespace = '' } }: KubeObject,
): readonly StackService[] {
  const own = caches.namespaces.get(namespace);
  const neighbors = (own ? listDockerNetworks(own) : []).flatMap((name) => caches.namespaces.byIndex(byNetwork, name));
  return [...new Set([namespace, ...neighbors.map(({ metadata }) => metadata.name)])].flatMap((name) =>
    caches.stackServices.byIndex(byHostsNamespace, name),
  );
}

export function observeService(
  caches: Caches,
  service: StackService,
  { host, nowMs }: { readonly host: LocalHost | undefined; readonly nowMs: number },
): PlanInput {
  const { owned } = caches;
  const workloads = [
    ...ownedBy(owned.Deployment, service),
    ...ownedBy(owned.DaemonSet, service),
    ...ownedBy(owned.Job, service),
  ];
  const own = ownedBy(owned.Service, service);
  const all = caches.nodes.list();
  // A load balancer keeps its status while it asks for a port that it does not get.
  return {
    service,
    cluster: {
      nodes: all,
      hasManagers: all.some(({ metadata }) => metadata.labels?.[managerLabel] !== undefined),
      hasVirtualIps: host?.hasNftables ?? true,
      membersOf: (network) =>
        findNetworkMembers(caches.namespaces.get(service.metadata.namespace ?? ''), network, (name) =>
          caches.namespaces.byIndex(byNetwork, name),
        ),
      host,
    },
    servicesIn: (namespace) => owned.Service.byIndex(byNamespace, namespace),
    podsOf: (part) => caches.pods.byIndex(byService, stackServiceKeyOf(part)),
    sibling: (name) => caches.stackServices.get(nameKey({ namespace: service.metadata.namespace, name })),
    pods: caches.pods.byIndex(byService, keyOf(service)),
    workloads,
    services: own,
    events: workloads.flatMap(({ metadata }) => caches.events.byIndex(byObject, metadata.uid ?? '')),
    isPortTaken: (port) =>
      owned.Service.byIndex(byPort, port).some(
        (other) => stackServiceKeyOf(other) !== keyOf(service) && servedPorts(other).has(port),
      ),
    nowMs,
  };
}
