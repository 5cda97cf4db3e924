/**
 * Reconciles the Service `default/kubernetes`, through which pods reach the API servers. While an API server is ready,
 * it keeps a key in the store, attached to a lease. It derives the Service's endpoints from all such keys. A dead
 * server is removed when its lease expires. The endpoints are never empty: if no server is ready, a server that can
 * still write lists its own address.
 */
import { randomUUID } from 'node:crypto';
import { type KubeObject, type Service, applyPatchType, isReason } from '@flotilla/api';
import { type Clock, type Logger, type NextRound, allEnded, errorMessageOf, repeat } from '@flotilla/base';
import { type EtcdClient, prefixRange } from '@flotilla/store-client';
import { type StoreWatch, repeatOnChanges } from '../cache/store-watch.ts';
import type { HealthCheck } from '../discovery/health.ts';
import type { AddressRange } from '../registry/services/address-range.ts';
import type { Registry } from '../registry/registry.ts';
import type { WriteContext } from '../registry/request.ts';

export interface AdvertisedAddress {
  /** The address at which pods reach this server. */
  readonly address: string;
  readonly port: number;
}

export interface AdvertiseOptions {
  readonly own: AdvertisedAddress;
  /** The readiness checks of `/readyz`. The server is an endpoint only while all of them pass. */
  readonly readiness: Readonly<Record<string, HealthCheck>>;
  readonly registry: Registry;
  readonly client: EtcdClient;
  readonly storeWatch: StoreWatch;
  /**
   * The CIDR from which Services get their cluster IPs. The `kubernetes` Service gets the first address in this range.
   */
  readonly range: AddressRange;
  readonly context: WriteContext;
  readonly clock: Clock;
  readonly logger: Logger;
}

const name = 'kubernetes';
const namespace = 'default';
const portName = 'https';
/** Each ready API server keeps a key under this prefix. */
const serverKeyPrefix = '/flotilla/apiservers/';
/** A server of 0.2.0 refuses to store integers beyond 2^53 while any server's key lacks this suffix. */
const newServerKey = (): string => `${serverKeyPrefix}${randomUUID()}+int64`;
/** The TTL of the lease on an API server's key. kube-apiserver uses the same value. */
const keyTtlSeconds = 15;
/** Interval between periodic reconciliations, which revert changes that others made to the Service. */
const repairEveryMs = 60_000;
const readinessEveryMs = 5_000;
/**
 * Interval between readiness checks while the server is not ready. It is short because clients' requests may be refused
 * until a check passes.
 */
const unreadyEveryMs = 500;

/** Advertises this API server as an endpoint of the `kubernetes` Service, until the context's signal is aborted. */
export async function advertiseServer(options: AdvertiseOptions): Promise<void> {
  await allEnded([keepPresence(options), keepService(options)]);
}

async function keepService(options: AdvertiseOptions): Promise<void> {
  const { own, context, storeWatch, clock, logger } = options;
  const { signal } = context;
  const reconcile = async (): Promise<void> => {
    const ready = await readyServers(options.client, signal);
    await writeService(options, ready.some(({ port }) => port === own.port) ? ready : [own]);
  };
  const warning = { logger, message: 'failed to reconcile the kubernetes Service' };
  await repeatOnChanges(reconcile, {
    storeWatch,
    prefixes: [serverKeyPrefix],
    clock,
    signal,
    periodMs: repairEveryMs,
    backoff: 5_000,
    warning,
  });
}

/**
 * Keeps the store key that marks this server as ready, for as long as the server's readiness checks pass. Each check
 * may take the store client's full timeout, so that a server that is merely slow is not removed from the Service's
 * endpoints.
 */
async function keepPresence(options: AdvertiseOptions): Promise<void> {
  const { readiness, context, clock, logger } = options;
  const { signal } = context;
  const presence = createPresence(options);
  let wasReady = true;
  const renew = async (): Promise<NextRound> => {
    try {
      for (const check of Object.values(readiness)) await check(signal);
      await presence.ensure();
      if (!wasReady)
        logger.info('this server is ready again and was added back to the endpoints of the kubernetes Service');
      wasReady = true;
    } catch (error) {
      if (wasReady && !signal.aborted)
        logger.warn('this server is not ready; removing it from the endpoints of the kubernetes Service', {
          reason: errorMessageOf(error),
        });
      wasReady = false;
      await presence.end();
    }
    return wasReady ? undefined : { delayMs: unreadyEveryMs };
  };
  await repeat(renew, { clock, signal, periodMs: readinessEveryMs });
  await presence.end();
}

interface Presence {
  /** Creates the key that shows that this server is ready, if it is missing. */
  ensure(): Promise<void>;
  /** Removes the store key that marks this server as ready. Idempotent. */
  end(): Promise<void>;
}

function createPresence({ client, own }: AdvertiseOptions): Presence {
  const key = newServerKey();
  let lease: ReturnType<EtcdClient['lease']['keepAlive']> | undefined;
  return {
    async ensure() {
      if (lease && !lease.lost.aborted) return;
      const { id, ttlSeconds } = await client.lease.grant({ ttlSeconds: keyTtlSeconds });
      await client.kv.put({ key, value: JSON.stringify(own), lease: id });
      lease = client.lease.keepAlive(id, { ttlSeconds });
    },
    async end() {
      const held = lease;
      lease = undefined;
      await held?.close();
      // Errors are ignored because the store may be unreachable. The key is then removed when its lease expires.
      if (held) await client.lease.revoke(held.id).catch(() => undefined);
    },
  };
}

/**
 * Returns the addresses of the ready API servers, sorted and without duplicates. Duplicates occur when several servers
 * advertise the address of one load balancer.
 */
async function readyServers(client: EtcdClient, signal: AbortSignal): Promise<readonly AdvertisedAddress[]> {
  const { kvs } = await client.kv.range(prefixRange(serverKeyPrefix), { signal });
  const values = new Set(kvs.map(({ value }) => Buffer.from(value).toString()));
  return [...values].sort().map((value) => JSON.parse(value) as AdvertisedAddress);
}

async function writeService(options: AdvertiseOptions, servers: readonly AdvertisedAddress[]): Promise<void> {
  const { own, range } = options;
  const clusterIP = range.at(0);
  await removeMisplaced(options, clusterIP);
  // All endpoints of an EndpointSlice share the same ports, so API servers that listen on a different port than this
  // server are omitted.
  const addresses = servers.filter(({ port }) => port === own.port).map(({ address }) => address);
  await apply(options, 'services', {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name, namespace, labels: { component: 'apiserver', provider: 'kubernetes' } },
    spec: {
      type: 'ClusterIP',
      clusterIP,
      ports: [{ name: portName, port: 443, protocol: 'TCP', targetPort: own.port }],
    },
  } as KubeObject);
  const ports = [{ name: portName, port: own.port, protocol: 'TCP' }];
  await apply(options, 'endpoints', {
    apiVersion: 'v1',
    kind: 'Endpoints',
    metadata: { name, namespace, labels: { 'endpointslice.kubernetes.io/skip-mirror': 'true' } },
    subsets: [{ addresses: addresses.map((ip) => ({ ip })), ports }],
  } as KubeObject);
  await apply(options, 'endpointslices', {
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata: { name, namespace, labels: { 'kubernetes.io/service-name': name } },
    addressType: 'IPv4',
    endpoints: addresses.map((address) => ({ addresses: [address], conditions: { ready: true } })),
    ports,
  } as KubeObject);
}

/**
 * Deletes the `kubernetes` Service if its cluster IP is not the first address of the Service CIDR. A cluster IP is
 * immutable, so the Service has to be recreated.
 */
async function removeMisplaced({ registry, context }: AdvertiseOptions, clusterIP: string): Promise<void> {
  const target = { kind: kindOf(registry, 'services'), namespace, name };
  try {
    const present = (await registry.get(target, '', '', context)) as Service;
    if (present.spec.clusterIP !== clusterIP) await registry.delete(target, {}, context);
  } catch (error) {
    if (!isReason(error, 'NotFound')) throw error;
  }
}

async function apply({ registry, context }: AdvertiseOptions, resource: string, object: KubeObject): Promise<void> {
  await registry.write(
    {
      operation: 'patch',
      target: { kind: kindOf(registry, resource), namespace, name },
      subresource: '',
      body: JSON.stringify(object),
      contentType: applyPatchType,
      fieldManager: 'kube-apiserver',
      force: true,
    },
    context,
  );
}

function kindOf(registry: Registry, resource: string): Parameters<Registry['get']>[0]['kind'] {
  const group = resource === 'endpointslices' ? 'discovery.k8s.io' : '';
  const kind = registry.kinds.current.byResource({ group, version: 'v1', resource });
  if (!kind) throw new Error(`${resource} are not served`);
  return kind;
}
