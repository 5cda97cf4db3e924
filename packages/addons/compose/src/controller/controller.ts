/**
 * Runs the StackService controller. Several replicas may run, but only the elected leader reconciles. Its writes are
 * fenced, so they fail once it has lost leadership.
 */
import { type KubeObject, type Namespace, type Node, type Service, deepEqual, listDockerNetworks } from '@flotilla/api';
import { type ApiClient, type Informer, type WorkQueue, keyOf, nameKey, type Replication } from '@flotilla/api-client';
import { type ControllerTerm, startController } from '@flotilla/api-client/controller';
import { type Clock, type Logger, type Running, silentLogger } from '@flotilla/base';
import type { LocalHost } from '../plan/subject.ts';
import {
  type Caches,
  balancedPorts,
  byDependency,
  byPort,
  createCaches,
  findHostsReaders,
  stackServiceKeyOf,
} from './caches.ts';
import { electionName } from './installation.ts';
import { createReconciler } from './reconcile.ts';

export interface ComposeControllerOptions {
  /** The API client. The caller owns it and must close it. */
  readonly client: ApiClient;
  /** This replica's identity in leader election. It must be unique per process. */
  readonly identity: string;
  /** The duration of the leader election lease, in seconds. Default: 15. */
  readonly leaseTtlSeconds?: number | undefined;
  /**
   * Tells leader election how the controller is replicated. A sole replica can then hold a long lease, and take over
   * immediately after a restart. See `LeaderElectorOptions`.
   */
  readonly replication?: Replication | undefined;
  /** Describes the machine on which all nodes of a local cluster run. Omit it if each node is a separate machine. */
  readonly host?: LocalHost | undefined;
  readonly logger?: Logger;
  readonly clock?: Clock;
}

export function startComposeController({ host, ...options }: ComposeControllerOptions): Running {
  const setup = (term: ControllerTerm): void => {
    const caches = createCaches(term);
    const reconcile = createReconciler({ client: term.client, caches, host, clock: term.clock });
    enqueueOnChanges(caches, term.queue({ name: 'stackservices', workers: 4, reconcile }));
  };
  return startController({ logger: silentLogger, ...options, name: electionName, setup });
}

function enqueueOnChanges(caches: Caches, queue: WorkQueue): void {
  const on = <T extends KubeObject>(informer: Informer<T>, keysOf: (object: T) => readonly string[]): void => {
    const enqueue = (...objects: T[]): void => objects.flatMap(keysOf).forEach((key) => queue.add(key));
    informer.onChange({ added: enqueue, updated: enqueue, deleted: (object) => enqueue(object) });
  };
  const { stackServices, owned } = caches;
  on(stackServices, (service) => [service, ...stackServices.byIndex(byDependency, keyOf(service))].map(keyOf));
  for (const informer of [caches.pods, ...Object.values(owned)] as readonly Informer<KubeObject>[])
    on(informer, (part) => [stackServiceKeyOf(part)]);
  const rivalsOf = (service: Service) => balancedPorts(service).flatMap((port) => owned.Service.byIndex(byPort, port));
  on(owned.Service, (service) => rivalsOf(service).map(stackServiceKeyOf));
  on(owned.Service, (service) => findHostsReaders(caches, service).map(keyOf));
  on(caches.pods, (pod) => findHostsReaders(caches, pod).map(keyOf));
  on(caches.events, ({ involvedObject: { kind, namespace, name = '' } }) => {
    const workload = (kind === 'Job' ? owned.Job : owned.DaemonSet).get(nameKey({ namespace, name }));
    return workload ? [stackServiceKeyOf(workload)] : [];
  });
  const enqueueAll = (): void => stackServices.list().forEach((service) => queue.add(keyOf(service)));
  const enqueueIfMember = (...versions: Namespace[]): void => {
    if (versions.some((namespace) => listDockerNetworks(namespace).length > 0)) enqueueAll();
  };
  caches.namespaces.onChange({
    added: (namespace) => enqueueIfMember(namespace),
    updated: (old, now) => void (deepEqual(old.metadata.labels, now.metadata.labels) || enqueueIfMember(old, now)),
    deleted: (namespace) => enqueueIfMember(namespace),
  });
  const placeOf = ({ metadata, spec }: Node) => [metadata.labels, spec?.taints];
  caches.nodes.onChange({
    added: enqueueAll,
    updated: (old, node) => void (deepEqual(placeOf(old), placeOf(node)) || enqueueAll()),
    deleted: enqueueAll,
  });
}
