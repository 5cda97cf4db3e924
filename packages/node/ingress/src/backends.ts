/** Maintains the informer caches in which the ingress controller looks up the endpoints of each Ingress backend. */
import { type Secret, type Service, endpointSlices, secrets, services } from '@flotilla/api';
import { type ApiClient, type Informer, createInformer, nameKey } from '@flotilla/api-client';
import {
  type Clock,
  type Dial,
  type DialTarget,
  type Logger,
  type NetworkAccess,
  type Suspects,
  checkedDial,
  errorCodeOf,
  errorMessageOf,
  ownNetwork,
} from '@flotilla/base';
import type { ProxyTarget } from './proxy/pod-connections.ts';
import { createBackendChecks } from './routes/backend-check.ts';
import { resolveDestinations } from './routes/destinations.ts';
import type { Backend } from './routes/table.ts';

interface BackendOptions {
  readonly client: ApiClient;
  readonly network?: NetworkAccess;
  readonly suspects?: Suspects | undefined;
  /** Called when the controller refuses to connect to an address of a backend. */
  readonly onRefusal: (backend: Backend, reason: string) => void;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface Backends {
  /** All informers, which the caller starts and waits for. */
  readonly informers: readonly Pick<Informer<Service>, 'start' | 'waitForSync'>[];
  readonly services: Informer<Service>;
  readonly secrets: Informer<Secret>;
  /**
   * Returns the backend's endpoints in the order in which to try them. Each call rotates the list by one, for
   * round-robin load balancing.
   */
  targetsOf(backend: Backend): readonly ProxyTarget[];
}

type Targets = Readonly<Record<'preferred' | 'suspected', readonly ProxyTarget[]>>;

const byService = 'service';

export function createBackends(options: BackendOptions): Backends {
  const { client, network = ownNetwork, suspects, onRefusal, clock, logger } = options;
  const caches = createBackendInformers(client, { clock, logger });
  const checks = createBackendChecks({ client, services: caches.services, network, clock, logger });
  const lookup = {
    service: (namespace: string, name: string) => caches.services.get(nameKey({ namespace, name })),
    slicesOf: (namespace: string, name: string) => caches.slices.byIndex(byService, `${namespace}/${name}`),
    suspects: () => suspects?.current(),
  };

  const resolve = (backend: Backend): Targets => {
    const { preferred, suspected, areEndpoints, protocol } = resolveDestinations(backend, lookup);
    const trust = checks.trustIn(backend.namespace, { isEndpoint: areEndpoints });
    const dial: Dial = (target, dialOptions) =>
      checkedDial(network.dial, checks.checkFor(backend.namespace, trust))(target, dialOptions).catch(
        (error: unknown) => {
          if (errorCodeOf(error) === 'ADDRESS_FORBIDDEN') onRefusal(backend, errorMessageOf(error));
          throw error;
        },
      );
    const { backendProtocol = protocol } = backend.settings;
    const pool = `${backend.namespace} ${trust} ${backendProtocol}`;
    const toTarget = ({ host, port }: DialTarget): ProxyTarget => ({ host, port, dial, pool, backendProtocol });
    return { preferred: preferred.map(toTarget), suspected: suspected.map(toTarget) };
  };

  /**
   * Caches the endpoints that `resolve` has found for each backend. The whole cache is cleared whenever a Service, an
   * EndpointSlice, a Namespace or the set of unreachable nodes changes.
   */
  let resolved = new WeakMap<Backend, Targets>();
  const forget = (): void => void (resolved = new WeakMap());
  for (const informer of [caches.services, caches.slices, checks.informers.namespaces])
    informer.onChange({ added: forget, updated: forget, deleted: forget });
  suspects?.onChange(forget);

  const rotations = new WeakMap<Backend, number>();
  return {
    informers: [...Object.values(caches), ...Object.values(checks.informers)],
    services: caches.services,
    secrets: caches.secrets,
    targetsOf(backend) {
      const [targets, rotation] = [resolved.get(backend) ?? resolve(backend), rotations.get(backend) ?? 0];
      resolved.set(backend, targets);
      rotations.set(backend, rotation + 1);
      return rotated(targets.preferred, rotation).concat(rotated(targets.suspected, rotation));
    },
  };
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

function rotated<T>(items: readonly T[], rotation: number): readonly T[] {
  const start = items.length === 0 ? 0 : rotation % items.length;
  return items.slice(start).concat(items.slice(0, start));
}
