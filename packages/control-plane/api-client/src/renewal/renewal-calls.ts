/**
 * The API calls with which the renewal thread renews a lease. Each call to an API server opens a new connection,
 * because these calls are rare.
 */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { starvationAnnotation } from '@flotilla/api/metadata-keys';
import {
  type Channel,
  type ServiceClient,
  connectService,
  flotillaLeaseService,
  fromId,
  leaseService,
  openChannel,
  toSafeInteger,
} from '@flotilla/wire';
import type { GrpcAccess } from '../transport/election-service.ts';
import { type ProcessorReport, formatStarvation } from './processor-time.ts';
import type { RenewedLease, StoreMemberAccess } from './renewal-order.ts';

interface Call {
  readonly signal: AbortSignal;
  readonly timeoutMs: number;
  /**
   * The CPU statistics of the main thread. If they show starvation, they are written to an annotation of the node's
   * Lease.
   */
  readonly processor: ProcessorReport | undefined;
}

/**
 * Renews a lease. A store member is asked first, because on a starved machine an API server has seconds of other work
 * queued. Otherwise all API servers are asked in parallel, because the usual one may run in this busy process.
 * @returns true if the lease was renewed, or false if it no longer exists and cannot be renewed
 * @throws AggregateError if every request fails
 */
export function renewLease(lease: RenewedLease, servers: readonly GrpcAccess[], call: Call): Promise<boolean> {
  if (lease.type === 'object') return Promise.any(servers.map((server) => patchRenewTime(server, lease, call)));
  const { id, storeMember } = lease;
  const viaServers = () => Promise.any(servers.map((server) => keepAliveAtServer(server, id, call)));
  return storeMember ? keepAliveAtStore(storeMember, id, call).catch(viaServers) : viaServers();
}

/** The connection to the store member stays open, because a TLS handshake takes a starved machine seconds. */
let storeChannel: Channel | undefined;

async function keepAliveAtStore({ target, files }: StoreMemberAccess, id: bigint, call: Call): Promise<boolean> {
  const readTls = () => ({ ca: readFileSync(files.ca), cert: readFileSync(files.cert), key: readFileSync(files.key) });
  const channel = (storeChannel ??= openChannel({ target, engine: 'builtin', tls: readTls() }));
  try {
    return await keepAlive(connectService(channel, leaseService), id, { ...call, metadata: { hasleader: 'true' } });
  } catch (error) {
    // The next call reads the certificates again, which may have been renewed.
    if (storeChannel === channel && !channel.calls.isReady) {
      storeChannel = undefined;
      channel.close();
    }
    throw error;
  }
}

async function keepAliveAtServer({ target, tls, metadata }: GrpcAccess, id: bigint, call: Call): Promise<boolean> {
  const channel = openChannel({ target, engine: 'builtin', ...(tls && { tls }) });
  try {
    return await keepAlive(connectService(channel, flotillaLeaseService), id, { ...call, metadata });
  } finally {
    channel.close();
  }
}

async function keepAlive(
  service: Pick<ServiceClient<typeof leaseService>, 'LeaseKeepAlive'>,
  id: bigint,
  { signal, timeoutMs, metadata }: Call & Pick<GrpcAccess, 'metadata'>,
): Promise<boolean> {
  async function* oneRequest() {
    yield { ID: fromId(id) };
  }
  const answers = service.LeaseKeepAlive(oneRequest(), { signal, timeoutMs, metadata });
  for await (const { TTL } of answers) return toSafeInteger(TTL) > 0;
  throw new Error('the server ended the call without a response');
}

/**
 * Updates the `renewTime` of a Lease object. It uses REST, so that it also works with kube-apiserver. It sends a patch,
 * because a patch needs no prior read and never recreates a Lease that was deleted.
 */
async function patchRenewTime(
  { target, tls, metadata }: GrpcAccess,
  { namespace, name, fieldManager }: Extract<RenewedLease, { type: 'object' }>,
  { signal, timeoutMs, processor }: Call,
): Promise<boolean> {
  const { request } = tls ? await import('node:https') : await import('node:http');
  const path = `/apis/coordination.k8s.io/v1/namespaces/${namespace}/leases/${name}?fieldManager=${fieldManager}`;
  const pem = (value: string | Uint8Array | undefined) => (value === undefined ? undefined : Buffer.from(value));
  const call = request(`${tls ? 'https' : 'http'}://${target}${path}`, {
    method: 'PATCH',
    headers: { ...metadata, 'content-type': 'application/merge-patch+json' },
    agent: false,
    signal,
    timeout: timeoutMs,
    ...(tls && { ca: pem(tls.ca), cert: pem(tls.cert), key: pem(tls.key), servername: tls.serverName }),
  });
  call.on('timeout', () => call.destroy(new Error(`${target} did not answer`)));
  // A MicroTime has six decimal places, but `toISOString` gives only three.
  const renewTime = new Date().toISOString().replace('Z', '000Z');
  const annotations = { [starvationAnnotation]: formatStarvation(processor) ?? null };
  call.end(JSON.stringify({ metadata: { annotations }, spec: { renewTime } }));
  const [response] = (await once(call, 'response')) as [IncomingMessage];
  call.on('error', (error) => response.destroy(error));
  await once(response.resume(), 'end');
  if (response.statusCode !== 200) throw new Error(`${target} answered ${response.statusCode}`);
  return true;
}
