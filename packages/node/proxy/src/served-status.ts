/**
 * Writes status conditions on each Service that list the URLs at which the proxy on the host (outside the cluster
 * network) serves it, and the addresses that the proxy cannot serve. A URL is listed only after this proxy has bound
 * its port, so it never leads to another program.
 */
import { type Service, type ServicePort, deepEqual, hasNodePorts, services, timestamp } from '@flotilla/api';
import { type ApiClient, type Informer, createWorkQueue, keyOf, runWorkers } from '@flotilla/api-client';
import { portUrl, portsErrorCondition, servedCondition } from '@flotilla/api/urls';
import type { Clock, DialTarget, Logger, TaskGroup } from '@flotilla/base';
import type { Denial } from './table/dataplane.ts';
import { type Protocol, type Route, type RouteTable, placeText, routeKey } from './table/route.ts';

/** The result of opening a route's listener: the port that was bound, or the reason why binding failed. */
type Outcome = number | Denial;

interface ServedStatus {
  /** Records a new route table. Call this before the table is passed to the dataplane. */
  follow(table: RouteTable): void;
  note(route: Route, outcome: Outcome): void;
}

interface ServedStatusOptions {
  readonly client: ApiClient;
  readonly informer: Informer<Service>;
  readonly nodePortAddresses: readonly string[];
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * The state of the listener for one address and port of a Service. Both fields are unset while the bind is still in
 * progress.
 */
interface Listener {
  readonly url?: string;
  readonly denial?: Denial;
}

const isOurs = ({ type }: { readonly type: string }): boolean =>
  type === servedCondition || type === portsErrorCondition;

export function keepServedStatus(group: TaskGroup, options: ServedStatusOptions): ServedStatus {
  const { client, informer, nodePortAddresses, clock, logger } = options;
  const queue = createWorkQueue({ clock });
  const outcomes = new Map<string, Outcome>();
  let table: RouteTable = new Map();

  const listenerAt = (place: DialTarget, service: Service, port: ServicePort): Listener => {
    const key = routeKey({ ...place, protocol: (port.protocol ?? 'TCP') as Protocol });
    const holder = keyOf(table.get(key)?.owner ?? service);
    const clash = { reason: 'PortInUse', message: `Service ${holder} uses the port; choose another one` };
    const outcome = holder === keyOf(service) ? outcomes.get(key) : clash;
    if (typeof outcome === 'number') return { url: portUrl(port, { ...place, port: outcome }) };
    return outcome ? { denial: { ...outcome, message: `${placeText(place)}: ${outcome.message}` } } : {};
  };

  /**
   * Returns the state of each listener of a Service. A node port is included only if no load balancer address serves
   * the same Service port.
   */
  const listenersOf = (service: Service): readonly Listener[] => {
    const { spec, status } = service;
    const entries = status?.loadBalancer?.ingress ?? [];
    const awaitsAddress = spec.type === 'LoadBalancer' && spec.loadBalancerClass === undefined && entries.length === 0;
    if (!hasNodePorts(spec) || awaitsAddress) return [];
    const hosts = entries.flatMap(({ ip, ipMode }) => (ipMode === 'Proxy' ? [] : (ip ?? [])));
    return (spec.ports ?? []).flatMap((port) => {
      const { nodePort } = port;
      const balanced = hosts.map((host) => listenerAt({ host, port: port.port }, service, port));
      if (!nodePort || balanced.some(({ url }) => url !== undefined)) return balanced;
      return [...balanced, ...nodePortAddresses.map((host) => listenerAt({ host, port: nodePort }, service, port))];
    });
  };

  const reconcile = async (key: string, signal: AbortSignal): Promise<undefined> => {
    const service = informer.get(key);
    if (!service) return;
    const listeners = listenersOf(service);
    if (listeners.some(({ url, denial }) => url === undefined && !denial)) return;
    const present = service.status?.conditions ?? [];
    const wanted = conditionsOf(listeners).map((one) => ({
      ...one,
      status: 'True',
      lastTransitionTime:
        present.find(({ type }) => type === one.type)?.lastTransitionTime ?? timestamp(clock.wallMs()),
    }));
    if (deepEqual(wanted, present.filter(isOurs))) return;
    const conditions = [...present.filter((one) => !isOurs(one)), ...wanted];
    await client.resource(services).updateStatus({ ...service, status: { ...service.status, conditions } }, { signal });
  };
  group.run('Service status', (signal) =>
    runWorkers(queue, { workers: 1, reconcile, signal, logger }).finally(() => queue.close()),
  );

  return {
    follow(next) {
      table = next;
      for (const key of outcomes.keys()) if (!table.has(key)) outcomes.delete(key);
      for (const service of informer.list())
        if (hasNodePorts(service.spec) || service.status?.conditions?.some(isOurs) === true) queue.add(keyOf(service));
    },
    note(route, outcome) {
      outcomes.set(routeKey(route), outcome);
      if (route.kind === 'external') queue.add(keyOf(route.owner));
    },
  };
}

function conditionsOf(listeners: readonly Listener[]) {
  const urls = listeners.flatMap(({ url }) => url ?? []);
  const denials = listeners.flatMap(({ denial }) => denial ?? []);
  const problems = denials.map(({ message }) => message).join('. ');
  return [
    ...(urls.length > 0 ? [{ type: servedCondition, reason: 'Listening', message: urls.join(' ') }] : []),
    ...(denials[0] ? [{ type: portsErrorCondition, reason: denials[0].reason, message: problems }] : []),
  ];
}
