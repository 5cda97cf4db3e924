/** Computes the environment variables, in the style of Docker links, through which containers discover Services. */
import { isApiService, isUnproxiedApiService, services as serviceKind, type Pod, type Service } from '@flotilla/api';
import { createInformer, type ApiClient } from '@flotilla/api-client';
import { timeoutSignal, type Clock, type Logger, type TaskGroup } from '@flotilla/base';
import { execBudget } from '../../pod/size-budget.ts';

/** An informer cache of the Services of all namespaces. */
export interface ServiceCache {
  start(group: TaskGroup): void;
  list(): readonly Service[];
  /**
   * Returns all Services after waiting for the cache's initial sync. It waits at most 10 s, because static pods must
   * start without an API server.
   */
  listSynced(): Promise<readonly Service[]>;
  /** Returns all Services, or undefined if the cache has not synced yet. */
  listIfSynced(): readonly Service[] | undefined;
  /** Calls the listener for each Service that is added or changed. */
  onChange(listener: (service: Service) => void): void;
}

const syncTimeoutMs = 10_000;

export function createServiceCache(options: {
  readonly client: ApiClient;
  readonly clock: Clock;
  readonly logger: Logger;
}): ServiceCache {
  const { client, clock, logger } = options;
  const informer = createInformer(client, serviceKind, { clock, logger });
  return {
    start: (group) => informer.start(group),
    list: () => informer.list(),
    onChange: (listener) => void informer.onChange({ added: listener, updated: (_, service) => listener(service) }),
    listIfSynced: () => (informer.hasSynced() ? informer.list() : undefined),
    async listSynced() {
      const timeout = timeoutSignal(syncTimeoutMs);
      await informer.waitForSync(timeout).catch((error: unknown) => {
        if (!timeout.aborted) throw error;
      });
      return informer.list();
    },
  };
}

/**
 * Returns a pod's environment variables for the `kubernetes` Service and, unless `enableServiceLinks` is false, for the
 * Services in the pod's namespace.
 */
export function serviceVariables({ metadata, spec }: Pod, services: readonly Service[]): ReadonlyMap<string, string> {
  const isLinked = (service: Service): boolean =>
    spec.enableServiceLinks !== false && service.metadata.namespace === metadata.namespace;
  const seen = [
    ...services.filter(isApiService).map(withReachableAddress),
    ...services.filter((service) => isLinked(service) && !isApiService(service)),
  ];
  const spend = execBudget('Service variables, which enableServiceLinks: false turns off,');
  const variables = new Map<string, string>();
  for (const service of seen) {
    for (const [name, value] of variablesOf(service)) {
      spend(name.length + value.length);
      variables.set(name, value);
    }
  }
  return variables;
}

/** Returns the `kubernetes` Service with the address at which pods can reach it. */
function withReachableAddress(service: Service): Service {
  if (!isUnproxiedApiService(service)) return service;
  const targets = (service.spec.ports ?? []).map((one) => ({ ...one, port: Number(one.targetPort) }));
  return { ...service, spec: { ...service.spec, clusterIP: '127.0.0.1', ports: targets } };
}

function variablesOf({ metadata, spec }: Service): (readonly [string, string])[] {
  const { clusterIP = '', ports = [] } = spec;
  const [first] = ports;
  if (clusterIP === '' || clusterIP === 'None' || !first) return [];
  const name = variableName(metadata.name);
  const host = clusterIP.includes(':') ? `[${clusterIP}]` : clusterIP;
  const url = ({ port, protocol = 'TCP' }: typeof first): string => `${protocol.toLowerCase()}://${host}:${port}`;
  return [
    [`${name}_SERVICE_HOST`, clusterIP],
    [`${name}_SERVICE_PORT`, String(first.port)],
    ...ports.flatMap((one) =>
      one.name ? [[`${name}_SERVICE_PORT_${variableName(one.name)}`, String(one.port)] as const] : [],
    ),
    [`${name}_PORT`, url(first)],
    ...ports.flatMap((one) => {
      const { port, protocol = 'TCP' } = one;
      const prefix = `${name}_PORT_${port}_${protocol.toUpperCase()}`;
      return [
        [prefix, url(one)],
        [`${prefix}_PROTO`, protocol.toLowerCase()],
        [`${prefix}_PORT`, String(port)],
        [`${prefix}_ADDR`, clusterIP],
      ] as const;
    }),
  ];
}

function variableName(text: string): string {
  return text.toUpperCase().replaceAll('-', '_');
}
