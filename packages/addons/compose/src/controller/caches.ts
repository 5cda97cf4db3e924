/**
 * Creates the informer caches of the Compose controller, and collects from them the input for planning one
 * StackService.
 */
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
  serviceLabel,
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
import { type StackService, stackServices } from '../stack-service/stack-service.ts';

export type Caches = ReturnType<typeof createCaches>;

const byService = 'service';
export const byDependency = 'dependency';
export const byPort = 'port';
const byObject = 'object';
const byNamespace = 'namespace';
const byNetwork = 'network';
/**
 * The name of an informer index that groups StackServices by namespace. It covers only those whose pods resolve other
 * services through /etc/hosts.
 */
const byHostsNamespace = 'hosts namespace';

/**
 * Returns the `namespace/name` key of the StackService that an object belongs to, taken from the object's service
 * label.
 */
export function stackServiceKeyOf({ metadata }: KubeObject): string {
  return nameKey({ namespace: metadata.namespace, name: metadata.labels?.[serviceLabel] ?? '' });
}

export function balancedPorts({ spec }: Service): readonly string[] {
  return spec.type === 'LoadBalancer' ? (spec.ports ?? []).map(({ port, protocol }) => `${port}/${protocol}`) : [];
}

/**
 * Returns the ports that have actually been assigned to the Service's load balancer, according to its status, as
 * `port/protocol` strings.
 */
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
    /** The informers for the kinds of objects that the controller creates and updates, keyed by kind. */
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

/**
 * Returns the StackServices whose /etc/hosts may contain the address of the given Service or pod, so that they can be
 * reconciled when it changes.
 */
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
  // To tell whether another Service holds a port, `isPortTaken` below checks that Service's status. A LoadBalancer
  // Service keeps its old status while it requests a new port that it cannot get, so its spec does not prove that it
  // has the port.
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
