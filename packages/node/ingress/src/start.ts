/**
 * The ingress controller. It listens, and watches Services, pods and Secrets, only after there is an Ingress of one of its classes: in a cluster
 * without any, it costs only one watch.
 *
 * Promise: requests follow the Ingresses, services and certificates in its caches. Losing the API server changes nothing.
 */
import {
  type Ingress,
  type Service,
  endpointSlices,
  ingressClasses,
  ingresses,
  secrets,
  services,
} from '@flotilla/api';
import {
  type ApiClient,
  type EventRecorder,
  createEventRecorder,
  createInformer,
  keyOf,
  nameKey,
} from '@flotilla/api-client';
import {
  type Clock,
  type Dial,
  type Logger,
  type NetworkAccess,
  type Running,
  type Suspects,
  type Timer,
  checkedDial,
  errorCodeOf,
  createTaskGroup,
  errorMessageOf,
  ownNetwork,
  systemClock,
} from '@flotilla/base';
import { type EntryPointOptions, createEntryPoints } from './entry-points.ts';
import { nextRecords, orderedClaims } from './hosts/claims.ts';
import { hostOwners, readSharedHosts } from './hosts/owners.ts';
import { createRecordStore } from './hosts/records.ts';
import { type ProxyTarget, createHttpProxy } from './proxy/http-proxy.ts';
import type { Listening } from './proxy/listeners.ts';
import { createBackendChecks } from './routes/backend-check.ts';
import { isOwnClass, ownIngresses } from './routes/classes.ts';
import { resolveDestinations } from './routes/destinations.ts';
import { type Backend, routeTable } from './routes/table.ts';
import { type EntryPoints, createReporter } from './status.ts';
import type { Certificates } from './tls/certificates.ts';

export interface IngressOptions extends EntryPointOptions {
  /** The controller does not close it. */
  readonly client: ApiClient;
  /** The network in which pods are reached. Default: that of this process. */
  readonly network?: NetworkAccess;
  /** `namespace/name` of the LoadBalancer Service in front of the controller, whose addresses Ingresses show. Default: they show `address`. */
  readonly publishService?: string | undefined;
  /** Nodes whose pods are tried last. Default: none. */
  readonly suspects?: Suspects | undefined;
  readonly clock?: Clock;
}

export interface IngressController extends Running {
  /** Undefined until there is an Ingress. */
  readonly ports: Pick<Listening, 'http' | 'https'> | undefined;
}

const byService = 'service';
/** The time until the next sync while something is amiss, as when another program has a port. */
const retryMs = 10_000;

export function startIngress(options: IngressOptions): Promise<IngressController> {
  const { client, address, publishService, logger, clock = systemClock } = options;
  const group = createTaskGroup();
  const events = createEventRecorder({ client, component: 'ingress-controller', host: address, clock, logger });
  const common = { clock, logger };
  const known = createInformer(client, ingresses, common);
  const classes = createInformer(client, ingressClasses, common);
  const { backends, checks, reporter, targetsOf } = createBackends(options, { events, ...common });
  const hostRecords = createRecordStore({ client, selectOwn: (all) => ownIngresses(all, classes.list()), ...common });

  let owners = hostOwners([]);
  let table = routeTable([]);
  let certificates: Certificates = new Map();
  const proxy = createHttpProxy({
    find(destination) {
      const backend = table.find(destination);
      return backend && targetsOf(backend);
    },
    ...common,
  });

  let following: Promise<void> | undefined;
  const follow = async (): Promise<void> => {
    const all = [...Object.values(backends), ...Object.values(checks.informers), hostRecords.informer];
    for (const informer of all) informer.start(group);
    await Promise.all(all.map((informer) => informer.waitForSync(group.signal)));
    for (const informer of [backends.secrets, hostRecords.informer])
      informer.onChange({ added: schedule, updated: schedule, deleted: schedule });
    const ifPublished = (service: Service): void => (keyOf(service) === publishService ? schedule() : undefined);
    backends.services.onChange({ added: ifPublished, updated: ifPublished, deleted: ifPublished });
  };

  const listeners = createEntryPoints(options);
  /** @returns the problems of the listeners that can't serve */
  const serve = async (own: readonly Ingress[]): Promise<readonly string[]> => {
    // TLS and HTTP/2 are loaded only now: most clusters never need them.
    const [{ listen }, { certificateFor, collectCertificates }] = await Promise.all([
      import('./proxy/listeners.ts'),
      import('./tls/certificates.ts'),
    ]);
    const secret = (namespace: string, name: string) => backends.secrets.get(nameKey({ namespace, name }));
    certificates = collectCertificates({ ingresses: own, secret, logger });
    const certify = (name: string) =>
      certificateFor(certificates, name, {
        namespaces: table.namespacesOf(name),
        suppliesDefaults: owners.suppliesDefaults,
      });
    return listeners.open((place) => listen({ ...place, clock, proxy, certificateFor: certify }));
  };

  /** @returns whether it should be repeated */
  const settle = async (): Promise<boolean> => {
    if (following || ownIngresses(known.list(), classes.list()).length > 0) await (following ??= follow());
    const now = { all: known.list(), classes: classes.list() };
    const own = ownIngresses(now.all, now.classes);
    const { records, replace } = hostRecords.read();
    const claims = orderedClaims(own, records);
    const shared = readSharedHosts(now.classes.filter(isOwnClass));
    owners = hostOwners(claims, shared.namespaces);
    table = routeTable(own, owners);
    const problems = following ? await serve(own) : [];
    const entryPoints =
      publishService === undefined ? listeners.list() : publishedEntryPoints(backends.services.get(publishService));
    const situation = { ...now, owners, sharingProblems: shared.problems, entryPoints, problems };
    // Hosts are recorded before their Ingresses get an address. If that fails, the Ingresses are served and told all the same.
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
    proxy.close();
    await listeners.close();
  };
  let closing: Promise<void> | undefined;
  return Promise.resolve({
    get ports() {
      return listeners.ports();
    },
    stopped: group.stopped,
    close: () => (closing ??= close()),
  });
}

function createBackendInformers(client: ApiClient, common: { readonly clock: Clock; readonly logger: Logger }) {
  return {
    services: createInformer(client, services, common),
    slices: createInformer(client, endpointSlices, {
      ...common,
      indexers: {
        [byService]: ({ metadata }) => [`${metadata.namespace}/${metadata.labels?.['kubernetes.io/service-name']}`],
      },
    }),
    secrets: createInformer(client, secrets, { ...common, fieldSelector: 'type=kubernetes.io/tls' }),
  };
}

/** The caches and checks of the backends. `targetsOf` lists where a request may go, and begins with the next endpoint at each call. */
function createBackends(
  { client, network = ownNetwork, suspects }: IngressOptions,
  { events, clock, logger }: { readonly events: EventRecorder; readonly clock: Clock; readonly logger: Logger },
) {
  const backends = createBackendInformers(client, { clock, logger });
  const checks = createBackendChecks({ client, services: backends.services, network, clock, logger });
  const reporter = createReporter({ client, events, clock });
  let turn = 0;
  const lookup = {
    service: (namespace: string, name: string) => backends.services.get(nameKey({ namespace, name })),
    slicesOf: (namespace: string, name: string) => backends.slices.byIndex(byService, `${namespace}/${name}`),
    suspects: () => suspects?.current(),
  };

  const targetsOf = (backend: Backend): readonly ProxyTarget[] => {
    const { targets, areEndpoints } = resolveDestinations(backend, lookup, turn++);
    const trust = checks.trustIn(backend.namespace, { isEndpoint: areEndpoints });
    const dial: Dial = (target, dialOptions) =>
      checkedDial(network.dial, checks.checkFor(backend.namespace, trust))(target, dialOptions).catch(
        (error: unknown) => {
          if (errorCodeOf(error) === 'ADDRESS_FORBIDDEN') reporter.backendRefused(backend, errorMessageOf(error));
          throw error;
        },
      );
    const pool = `${backend.namespace} ${trust}`;
    return targets.map(({ host, port }) => ({ host, port, dial, pool }));
  };
  return { backends, checks, reporter, targetsOf };
}

/** The addresses and ports of a LoadBalancer Service, as Ingresses show them in their status. */
function publishedEntryPoints(service: Service | undefined): EntryPoints {
  const published = service?.status?.loadBalancer?.ingress ?? [];
  return published.map(({ ip, ports }) => ({ ...(ip && { ip }), ...(ports && { ports }) }));
}

interface SyncLoopOptions {
  /** Nothing is scheduled while this is false. */
  readonly isSynced: () => boolean;
  readonly signal: AbortSignal;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Runs `settle`, one call at a time, and again after `retryMs` if it fails or returns true. */
function createSyncLoop(settle: () => Promise<boolean>, { isSynced, signal, clock, logger }: SyncLoopOptions) {
  let retry: Timer | undefined;
  let scheduled = false;
  let settling = Promise.resolve();
  /** A burst of changes causes only one rebuild of the table. */
  const schedule = (): void => {
    if (scheduled || !isSynced()) return;
    scheduled = true;
    settling = settling.then(async () => {
      scheduled = false;
      retry?.cancel();
      const repeats = await settle().catch((error: unknown) => {
        if (!signal.aborted) logger.warn('failed to sync Ingresses', { reason: errorMessageOf(error) });
        return true;
      });
      if (repeats) retry = clock.after(retryMs, schedule, { unref: true });
    });
  };
  const stop = async (): Promise<void> => {
    await settling;
    retry?.cancel();
  };
  return { schedule, stop };
}
