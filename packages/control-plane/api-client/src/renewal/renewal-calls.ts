/** The calls with which the renewal thread renews a lease. Each has a connection of its own, because they are rare. */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { connectService, flotillaLeaseService, fromId, openChannel, toSafeInteger } from '@flotilla/wire';
import type { GrpcAccess } from '../transport/election-service.ts';
import { type ProcessorReport, formatStarvation, starvationAnnotation } from './processor-time.ts';
import type { RenewedLease } from './renewal-order.ts';

interface Call {
  readonly signal: AbortSignal;
  readonly timeoutMs: number;
  /** The main thread's CPU time, which a node's Lease notes if it is too little. */
  readonly processor: ProcessorReport | undefined;
}

/** @returns false if the lease has ended for good. @throws if the server does not renew it */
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
    throw new Error(`${target} ended the call without an answer`);
  } finally {
    channel.close();
  }
}

/** Uses REST, which kube-apiserver speaks too. A patch needs no read, and never creates a Lease that was deleted. */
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
  // A MicroTime has six decimals.
  const renewTime = new Date().toISOString().replace('Z', '000Z');
  const annotations = { [starvationAnnotation]: formatStarvation(processor) ?? null };
  call.end(JSON.stringify({ metadata: { annotations }, spec: { renewTime } }));
  const [response] = (await once(call, 'response')) as [IncomingMessage];
  call.on('error', (error) => response.destroy(error));
  await once(response.resume(), 'end');
  if (response.statusCode !== 200) throw new Error(`${target} answered ${response.statusCode}`);
  return true;
}
