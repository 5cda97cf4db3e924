/**
 * The API calls with which the renewal thread renews a lease. Each call opens a new connection, because these calls are
 * rare.
 */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { starvationAnnotation } from '@flotilla/api/metadata-keys';
import { connectService, flotillaLeaseService, fromId, openChannel, toSafeInteger } from '@flotilla/wire';
import type { GrpcAccess } from '../transport/election-service.ts';
import { type ProcessorReport, formatStarvation } from './processor-time.ts';
import type { RenewedLease } from './renewal-order.ts';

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
 * Renews a lease through one API server.
 * @returns true if the lease was renewed, or false if it no longer exists and cannot be renewed
 * @throws Error if the request fails
 */
export function renewAt(server: GrpcAccess, lease: RenewedLease, call: Call): Promise<boolean> {
  return lease.type === 'election' ? keepAlive(server, lease.id, call) : patchRenewTime(server, lease, call);
}

async function keepAlive(
  { target, tls, metadata }: GrpcAccess,
  id: bigint,
  { signal, timeoutMs }: Call,
): Promise<boolean> {
  const channel = openChannel({ target, engine: 'builtin', ...(tls && { tls }) });
  async function* oneRequest() {
    yield { ID: fromId(id) };
  }
  try {
    const answers = connectService(channel, flotillaLeaseService).LeaseKeepAlive(oneRequest(), {
      signal,
      timeoutMs,
      metadata,
    });
    for await (const { TTL } of answers) return toSafeInteger(TTL) > 0;
    throw new Error(`${target} ended the call without a response`);
  } finally {
    channel.close();
  }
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
