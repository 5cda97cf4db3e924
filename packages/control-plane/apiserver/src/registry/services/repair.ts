/**
 * Repairs the allocations of cluster IPs and node ports by comparing them with the Services. An allocation without a
 * Service is freed, and a missing allocation is recreated. Each repair is conditional on the revision that was read, so
 * several API servers can repair concurrently.
 */
import { type KubeObject, type Service, ipAddresses, services } from '@flotilla/api';
import { type Clock, type Randomness, ipFamilyOf } from '@flotilla/base';
import { type Compare, type EtcdClient, type KeyValue, type Operation, prefixRange } from '@flotilla/store-client';
import { decodableObjects, decodeStored, encodeStored, ifDecodable } from '../../cache/version.ts';
import { buildMergePatchWrite } from '../own-writes.ts';
import type { Registry } from '../registry.ts';
import type { WriteContext } from '../request.ts';
import { clusterIpsOf, buildIpAddress, isServed, managedByLabel, managedByServer } from './addresses.ts';
import { nodePortsOf } from './node-ports.ts';
import { serviceRanges } from './ranges.ts';

export const nodePortsPrefix = '/flotilla/node-ports/';

export interface RepairOptions {
  readonly registry: Registry;
  readonly client: EtcdClient;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly context: WriteContext;
}

interface StoredService {
  readonly key: string;
  readonly revision: number;
  readonly service: Service;
}

/** Gives a new address to each service whose address is outside of all ranges, as after a change of `--service-cluster-ip-range`. */
export async function moveServicesIntoRanges({ registry, client, context }: RepairOptions): Promise<void> {
  const ranges = await serviceRanges(client, context.signal);
  if (ranges.length === 0) return;
  for (const { service } of (await storedServices(client, context.signal)).decoded) {
    const isMisplaced = (address: string): boolean =>
      ranges.some(({ family }) => family === ipFamilyOf(address)) && !isServed(address, ranges);
    if (!clusterIpsOf(service).some(isMisplaced)) continue;
    const { namespace = '', name } = service.metadata;
    // An empty patch is enough, because every write of a Service replaces an out-of-range address (see `addresses.ts`).
    await registry.write(buildMergePatchWrite({ kind: services, namespace, name }, {}), context);
  }
}

export async function repairAllocations(options: RepairOptions): Promise<void> {
  const { client, context } = options;
  const { signal } = context;
  const addressPrefix = ipAddresses.resource.storagePrefix;
  // Read the allocations before the Services. Each allocation is written together with its Service, so the later read
  // is sure to include the Service of every allocation found here.
  const found = await Promise.all(
    [addressPrefix, nodePortsPrefix].map((prefix) => client.kv.range(prefixRange(prefix), { signal })),
  );
  const present = new Map(found.flatMap(({ kvs }) => kvs).map((one) => [Buffer.from(one.key).toString(), one]));
  const wanted = new Map<string, () => Promise<void>>();
  const { decoded, isComplete } = await storedServices(client, signal);
  for (const stored of decoded) {
    for (const [key, value] of allocationsOf(stored.service, addressPrefix, options)) {
      wanted.set(key, () => takeAgain(options, { stored, key, value: value() }));
    }
  }
  for (const [key, again] of wanted) if (!present.has(key)) await again();
  // Free nothing if a Service could not be decoded, because that Service may own any of the allocations.
  if (!isComplete) return;
  for (const [key, one] of present) {
    const isOurs = !key.startsWith(addressPrefix) || decodableObjects([one]).some(isFromServer);
    if (!wanted.has(key) && isOurs) await free(options, one);
  }
}

function allocationsOf(
  service: Service,
  addressPrefix: string,
  { clock, randomness }: RepairOptions,
): readonly (readonly [key: string, value: () => string | Uint8Array])[] {
  const { namespace = '', name, uid = '' } = service.metadata;
  return [
    ...clusterIpsOf(service).map(
      (address) =>
        [
          addressPrefix + address,
          () => encodeStored(buildIpAddress(service, { address, nowMs: clock.wallMs(), randomness })),
        ] as const,
    ),
    ...nodePortsOf(service).map((port) => [nodePortsPrefix + port, () => `${namespace}/${name}/${uid}`] as const),
  ];
}

/** Returns true if the API server created this IPAddress. Users may also create IPAddresses to reserve addresses. */
function isFromServer({ metadata }: KubeObject): boolean {
  return metadata.labels?.[managedByLabel] === managedByServer;
}

interface Missing {
  readonly stored: StoredService;
  readonly key: string;
  readonly value: string | Uint8Array;
}

async function takeAgain({ client, context }: RepairOptions, { stored, key, value }: Missing): Promise<void> {
  const compare: Compare[] = [
    { key: stored.key, target: 'modRevision', result: 'equal', operand: stored.revision },
    { key, target: 'createRevision', result: 'equal', operand: 0 },
  ];
  await transact(client, { compare, operation: { type: 'put', key, value } }, context.signal);
}

async function free({ client, context }: RepairOptions, { key, modRevision }: KeyValue): Promise<void> {
  const compare: Compare[] = [{ key, target: 'modRevision', result: 'equal', operand: modRevision }];
  await transact(client, { compare, operation: { type: 'deleteRange', key } }, context.signal);
}

interface Step {
  readonly compare: readonly Compare[];
  readonly operation: Operation;
}

/**
 * Runs one repair transaction. A failed compare is ignored, because it means that another writer has changed the key in
 * the meantime.
 */
async function transact(client: EtcdClient, { compare, operation }: Step, signal: AbortSignal): Promise<void> {
  await client.kv.txn({ compare, success: [operation], failure: [] }, { signal });
}

async function storedServices(
  client: EtcdClient,
  signal: AbortSignal,
): Promise<{ readonly decoded: readonly StoredService[]; readonly isComplete: boolean }> {
  const { kvs } = await client.kv.range(prefixRange(services.resource.storagePrefix), { signal });
  const decoded = kvs.flatMap(({ key, value, modRevision: revision }) => {
    const service = ifDecodable(() => decodeStored(value) as Service);
    return service ? [{ key: Buffer.from(key).toString(), revision, service }] : [];
  });
  return { decoded, isComplete: decoded.length === kvs.length };
}
