/**
 * Starts the ingress controller. It opens its listeners and watches Services, pods and Secrets only once an Ingress of
 * one of its classes exists. Until then it watches only Ingresses and IngressClasses.
 *
 * Requests are routed according to the Ingresses, Services and certificates in the informer caches, so routing
 * continues if the API server becomes unreachable.
 */
import type { Socket } from 'node:net';
import {
  type Service,
  ingressClasses,
  ingresses,
  isOwnIngressClass,
  listServiceProtections,
  ownIngresses,
} from '@flotilla/api';
import { type ApiClient, createEventRecorder, createInformer, keyOf } from '@flotilla/api-client';
import {
  type Clock,
  type NetworkAccess,
  type Running,
  type Suspects,
  createTaskGroup,
  errorMessageOf,
  systemClock,
} from '@flotilla/base';
import { createBackends } from './backends.ts';
import { type EntryPointOptions, createEntryPoints } from './entry-points.ts';
import { nextRecords, orderedClaims } from './hosts/claims.ts';
import { hostOwners, readSharedHosts } from './hosts/owners.ts';
import { createRecordStore } from './hosts/records.ts';
import type { Accept, Listening } from './proxy/listeners.ts';
import { createRouter } from './router.ts';
import { type EntryPoints, createReporter } from './status.ts';
import { createSyncLoop } from './sync-loop.ts';

export interface IngressOptions extends EntryPointOptions {
  /** The API client. The caller must close it, because the controller does not. */
  readonly client: ApiClient;
  /** The network from which the controller connects to pods. Default: the network namespace of this process. */
  readonly network?: NetworkAccess;
  /**
   * The `namespace/name` of the LoadBalancer Service in front of the controller. Its addresses are published in the
   * status of Ingresses. Default: `address` is published.
   */
  readonly publishService?: string | undefined;
  /**
   * Reports the nodes that are suspected to be down. Pods on those nodes are tried last. Default: no node is suspected.
   */
  readonly suspects?: Suspects | undefined;
  /**
   * Offers each new connection to a worker process. It resolves to false if no worker has taken the connection, and
   * this controller then serves the connection itself. Default: there are no workers.
   */
  readonly handOver?: ((socket: Socket, scheme: 'http' | 'https') => Promise<boolean>) | undefined;
  /**
   * If true, this controller runs as a worker, which only serves the connections that are passed to `accept`. It opens
   * no ports, and writes neither the status of Ingresses nor the records of host ownership. Default: false.
   */
  readonly isWorker?: boolean;
  readonly clock?: Clock;
}

interface IngressController extends Running {
  /** The HTTP and HTTPS ports that the controller listens on. Undefined until the first Ingress exists. */
  readonly ports: Pick<Listening, 'http' | 'https'> | undefined;
  /** Resolves once there is an Ingress, and its routes are known. */
  readonly serving: Promise<void>;
  /**
   * Serves a connection that was accepted elsewhere. Before `serving` has resolved and after `close`, it returns false
   * and leaves the connection untouched.
   */
  accept(...connection: Parameters<Accept>): boolean;
}

export function startIngress(options: IngressOptions): Promise<IngressController> {
  const { client, address, publishService, handOver, isWorker = false, logger, clock = systemClock } = options;
  const group = createTaskGroup();
  const events = createEventRecorder({ client, component: 'ingress-controller', host: address, clock, logger });
  const common = { clock, logger };
  const known = createInformer(client, ingresses, common);
  const classes = createInformer(client, ingressClasses, common);
  const reporter = createReporter({ client, events, clock });
  const backends = createBackends({ ...options, clock, onRefusal: reporter.backendRefused });
  const hostRecords = createRecordStore({ client, selectOwn: (all) => ownIngresses(all, classes.list()), ...common });
  const listeners = createEntryPoints(options);
  const router = createRouter(backends, { ...common, portPairs: listeners.portPairs });

  let following: Promise<void> | undefined;
  const follow = async (): Promise<void> => {
    const all = [...backends.informers, hostRecords.informer];
    for (const informer of all) informer.start(group);
    await Promise.all(all.map((informer) => informer.waitForSync(group.signal)));
    for (const informer of [backends.secrets, hostRecords.informer])
      informer.onChange({ added: schedule, updated: schedule, deleted: schedule });
    const onService = (...versions: readonly Service[]): void => {
      const isProtected = versions.some((service) => listServiceProtections(service).length > 0);
      if (isProtected) router.forgetRoutes();
      if (isProtected || versions.some((service) => keyOf(service) === publishService)) schedule();
    };
    backends.services.onChange({ added: onService, updated: onService, deleted: (service) => onService(service) });
  };

  const acceptHere: Accept = (socket, scheme) => void (router.accept(socket, scheme) || socket.destroy());
  const accept: Accept = (socket, scheme) => {
    if (!handOver) return acceptHere(socket, scheme);
    void handOver(socket, scheme).then((isTaken) => isTaken || acceptHere(socket, scheme));
  };

  /**
   * Runs one sync: rebuilds the route table, opens the listeners, persists host ownership and updates the status of
   * Ingresses.
   * @returns true if the sync should be retried later
   */
  const settle = async (): Promise<boolean> => {
    if (following || ownIngresses(known.list(), classes.list()).length > 0) await (following ??= follow());
    const now = { all: known.list(), classes: classes.list() };
    const own = ownIngresses(now.all, now.classes);
    const { records, replace } = hostRecords.read();
    const claims = orderedClaims(own, records);
    const shared = readSharedHosts(now.classes.filter(isOwnIngressClass));
    const owners = hostOwners(claims, shared.namespaces);
    if (following) await router.update(own, owners);
    if (isWorker) return false;
    const problems = following ? await listeners.open(accept) : [];
    const entryPoints =
      publishService === undefined ? listeners.list() : publishedEntryPoints(backends.services.get(publishService));
    const blocks = router.blocks();
    const situation = { ...now, owners, blocks, sharingProblems: shared.problems, entryPoints, problems };
    // Persist which namespace owns each host before the Ingresses get an address. If that fails, the Ingresses are
    // still served, and still get their status and Events.
    const isRecorded = await replace(nextRecords(claims)).then(
      () => true,
      (error: unknown) => {
        if (!group.signal.aborted)
          logger.warn('failed to record the owners of hosts', { reason: errorMessageOf(error) });
        return false;
      },
    );
    return (await reporter.report(situation)) || !isRecorded;
  };

  const isSynced = (): boolean => known.hasSynced() && classes.hasSynced();
  const { schedule, stop } = createSyncLoop(settle, { isSynced, signal: group.signal, ...common });
  for (const informer of [known, classes]) {
    informer.onChange({ added: schedule, updated: schedule, deleted: schedule });
    informer.start(group);
    informer.waitForSync(group.signal).then(schedule, () => undefined);
  }

  const close = async (): Promise<void> => {
    await group.close();
    await stop();
    events.close();
    await listeners.close();
    router.close();
  };
  let closing: Promise<void> | undefined;
  return Promise.resolve({
    get ports() {
      return listeners.ports();
    },
    serving: router.serving,
    accept: router.accept,
    stopped: group.stopped,
    close: () => (closing ??= close()),
  });
}

/** Returns the addresses and ports of a LoadBalancer Service, in the format of an Ingress's status. */
function publishedEntryPoints(service: Service | undefined): EntryPoints {
  const published = service?.status?.loadBalancer?.ingress ?? [];
  return published.map(({ ip, ports }) => ({ ...(ip && { ip }), ...(ports && { ports }) }));
}
