/**
 * The ingress controller. It listens, and watches services and secrets, only after there is an Ingress of one of its classes: in a cluster
 * without any, it costs only one watch.
 *
 * Promise: requests follow the Ingresses, services and certificates in its caches. Losing the API server changes nothing.
 */
import {
  type Ingress,
  type Service,
  deepEqual,
  endpointSlices,
  ingressClasses,
  ingresses,
  secrets,
  serviceCidrs,
  services,
} from '@flotilla/api';
import {
  type ApiClient,
  createEventRecorder,
  createInformer,
  isConflict,
  isNotFound,
  keyOf,
  nameKey,
} from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  type NetworkAccess,
  type Running,
  type Suspects,
  createTaskGroup,
  isLoopbackAddress,
  messageOf,
  ownNetwork,
  systemClock,
} from '@flotilla/base';
import { guardedDial } from './proxy/guarded-dial.ts';
import { createHttpProxy } from './proxy/http-proxy.ts';
import type { Listening } from './proxy/listeners.ts';
import { ownIngresses } from './routes/classes.ts';
import { destinationsOf } from './routes/destinations.ts';
import { routeTable } from './routes/table.ts';
import type { Certificates } from './tls/certificates.ts';

export interface IngressOptions {
  /** The controller does not close it. */
  readonly client: ApiClient;
  readonly address: string;
  readonly httpPort: number;
  readonly httpsPort: number;
  /** The network in which pods are reached. Default: that of this process. */
  readonly network?: NetworkAccess;
  /** `namespace/name` of the LoadBalancer Service in front of the controller, whose addresses Ingresses show. Default: they show `address`. */
  readonly publishService?: string | undefined;
  /** Nodes whose pods are tried last. Default: none. */
  readonly suspects?: Suspects | undefined;
  readonly logger: Logger;
  readonly clock?: Clock;
}

export interface IngressController extends Running {
  /** Undefined until there is an Ingress. */
  readonly ports: Pick<Listening, 'http' | 'https'> | undefined;
}

const byService = 'service';
/** The time until the next try to listen, after another program had the port. */
const retryMs = 10_000;

export function startIngress(options: IngressOptions): Promise<IngressController> {
  const { client, address, publishService, network = ownNetwork, logger, clock = systemClock } = options;
  const group = createTaskGroup();
  const events = createEventRecorder({ client, component: 'ingress-controller', host: address, clock, logger });
  const common = { clock, logger };
  const known = createInformer(client, ingresses, common);
  const classes = createInformer(client, ingressClasses, common);
  const backends = {
    services: createInformer(client, services, common),
    slices: createInformer(client, endpointSlices, {
      ...common,
      indexers: {
        [byService]: ({ metadata }) => [`${metadata.namespace}/${metadata.labels?.['kubernetes.io/service-name']}`],
      },
    }),
    secrets: createInformer(client, secrets, { ...common, fieldSelector: 'type=kubernetes.io/tls' }),
    ranges: createInformer(client, serviceCidrs, common),
  };
  const lookup = {
    service: (namespace: string, name: string) => backends.services.get(nameKey({ namespace, name })),
    slicesOf: (namespace: string, name: string) => backends.slices.byIndex(byService, `${namespace}/${name}`),
    suspects: () => options.suspects?.current(),
  };
  /** The API servers keep their range of services in the object `kubernetes`. */
  const isOnLoopback = (): boolean => {
    const [range = ''] = backends.ranges.get(nameKey({ name: 'kubernetes' }))?.spec?.cidrs ?? [];
    return isLoopbackAddress(range.split('/')[0] ?? '');
  };

  let table = routeTable([]);
  let certificates: Certificates = new Map();
  let turn = 0;
  const proxy = createHttpProxy({
    find(destination) {
      const backend = table.find(destination);
      return backend && destinationsOf(backend, lookup, turn++);
    },
    network: { dial: guardedDial(network.dial, isOnLoopback) },
    clock,
    logger,
  });

  let following: Promise<unknown> | undefined;
  const follow = (): Promise<unknown> => {
    const all = Object.values(backends);
    for (const informer of all) informer.start(group);
    return Promise.all(all.map((informer) => informer.waitForSync(group.signal)));
  };
  let listening: Listening | undefined;
  const open = async (): Promise<Listening> => {
    await (following ??= follow());
    // TLS and HTTP/2 are loaded only now: most clusters never need them.
    const [{ listen }, { certificateFor }] = await Promise.all([
      import('./proxy/listeners.ts'),
      import('./tls/certificates.ts'),
    ]);
    listening = await listen({
      ...options,
      clock,
      proxy,
      certificateFor: (name) => certificateFor(certificates, name),
    });
    backends.secrets.onChange({ added: schedule, updated: schedule, deleted: schedule });
    const scheduleIfPublished = (service: Service): void =>
      keyOf(service) === publishService ? schedule() : undefined;
    backends.services.onChange({
      added: scheduleIfPublished,
      updated: scheduleIfPublished,
      deleted: scheduleIfPublished,
    });
    logger.info('serving', { address, http: listening.http, https: listening.https });
    return listening;
  };

  const settle = async (): Promise<void> => {
    const own = ownIngresses(known.list(), classes.list());
    table = routeTable(own);
    if (own.length === 0 && !listening) return;
    const served = listening ?? (await open());
    const { certificatesOf } = await import('./tls/certificates.ts');
    const secret = (namespace: string, name: string) => backends.secrets.get(nameKey({ namespace, name }));
    certificates = certificatesOf({ ingresses: own, secret, logger });
    for (const ingress of own) await show(ingress, served);
  };

  const entryPoints = ({ http, https }: Listening) => {
    if (publishService === undefined)
      return [{ ip: address, ports: [http, https].map((port) => ({ port, protocol: 'TCP' })) }];
    const published = backends.services.get(publishService)?.status?.loadBalancer?.ingress ?? [];
    return published.map(({ ip, ports }) => ({ ip, ports }));
  };

  /** Writes the addresses and ports of the Ingress to its status. */
  const show = async (ingress: Ingress, served: Listening): Promise<void> => {
    const wanted = entryPoints(served);
    const shown = (ingress.status?.loadBalancer?.ingress ?? []).map(({ ip }) => ip);
    if (
      publishService === undefined
        ? shown.includes(address)
        : deepEqual(
            shown,
            wanted.map(({ ip }) => ip),
          )
    )
      return;
    try {
      await client.resource(ingresses).updateStatus({ ...ingress, status: { loadBalancer: { ingress: wanted } } });
      const urls = `: http://${address}:${served.http}/, https://${address}:${served.https}/`;
      const message = `Scheduled for sync${publishService === undefined ? urls : ''}`;
      events.record(ingress, { type: 'Normal', reason: 'Sync', message });
    } catch (error) {
      // The Ingress has changed, so its next event repeats this write.
      if (!isConflict(error) && !isNotFound(error)) throw error;
    }
  };

  let scheduled = false;
  let settling = Promise.resolve();
  /** A burst of changes causes only one rebuild of the table. */
  const schedule = (): void => {
    if (scheduled || !known.hasSynced() || !classes.hasSynced()) return;
    scheduled = true;
    settling = settling.then(async () => {
      scheduled = false;
      await settle().catch((error: unknown) => {
        if (group.signal.aborted) return;
        logger.warn('failed to sync Ingresses', { reason: messageOf(error) });
        clock.after(retryMs, schedule, { unref: true });
      });
    });
  };
  for (const informer of [known, classes]) {
    informer.onChange({ added: schedule, updated: schedule, deleted: schedule });
    informer.start(group);
    informer.waitForSync(group.signal).then(schedule, () => undefined);
  }

  const close = async (): Promise<void> => {
    await group.close();
    await settling;
    events.close();
    proxy.close();
    await listening?.close();
  };
  let closing: Promise<void> | undefined;
  return Promise.resolve({
    get ports() {
      return listening;
    },
    stopped: group.stopped,
    close: () => (closing ??= close()),
  });
}
