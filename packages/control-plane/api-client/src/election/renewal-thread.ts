/**
 * The worker thread behind `backup-renewal.ts`. It renews a lease, over connections of its own, when the renewal is overdue and the
 * main thread is busy. It leaves a lease alone in two cases, so that a standby takes over:
 *
 * - The main thread is hung: its event loop has not turned for 60 s.
 * - The main thread is responsive. Its renewals then fail because its API server does, and its writes would fail too.
 */
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { errorMessageOf, sleep, systemClock as clock, watchProgress } from '@flotilla/base';
import { connectService, flotillaLeaseService, fromId, openChannel, toSafeInteger } from '@flotilla/wire';
import type { GrpcAccess } from '../transport/election-service.ts';
import { type LeaseToRenew, type RenewalOrder, msSinceRenewal, recordRenewal } from './renewal-order.ts';

/** The main thread renews after each third of the TTL. */
const overdueShare = 0.45;
const recheckMs = 100;

if (!parentPort) throw new Error('this module runs only as a worker thread');
const parent = parentPort;
const checkProgress = watchProgress(workerData as MessagePort, clock);
const leases = new Map<bigint, LeaseToRenew>();

parent.on('message', (order: RenewalOrder) => {
  if (order.type === 'forget') return void leases.delete(order.lease);
  const isNew = !leases.has(order.lease);
  leases.set(order.lease, order);
  if (isNew) void lookAfter(order.lease);
});

async function lookAfter(lease: bigint): Promise<void> {
  for (let order = leases.get(lease); order; order = leases.get(lease)) {
    const leftMs = order.ttlMs * overdueShare - msSinceRenewal(order.times);
    if (leftMs <= 0 && (await checkProgress()) === 'busy') await renew(order);
    await sleep(clock, Math.max(leftMs, recheckMs));
  }
}

/** Asks all servers at once, because the usual one may run in the busy process. */
async function renew({ lease, ttlMs, times, servers }: LeaseToRenew): Promise<void> {
  const sentMs = clock.monotonicMs();
  const done = new AbortController();
  try {
    const limits = { signal: done.signal, timeoutMs: ttlMs };
    const remainingSeconds = await Promise.any(servers.map((server) => keepAlive(server, lease, limits)));
    if (remainingSeconds > 0) recordRenewal(times, 'worker', clock.monotonicMs() - sentMs);
    else leases.delete(lease);
  } catch (error) {
    const failures: readonly unknown[] = error instanceof AggregateError ? error.errors : [error];
    parent.postMessage({ lease, reason: failures.map(errorMessageOf).join('; ') });
  } finally {
    done.abort();
  }
}

/** @returns the lease's remaining seconds, which are 0 if it has expired */
async function keepAlive(
  { target, tls, metadata }: GrpcAccess,
  lease: bigint,
  limits: { readonly signal: AbortSignal; readonly timeoutMs: number },
): Promise<number> {
  const channel = openChannel({ target, engine: 'builtin', ...(tls && { tls }) });
  async function* oneRequest() {
    yield { ID: fromId(lease) };
  }
  try {
    const answers = connectService(channel, flotillaLeaseService).LeaseKeepAlive(oneRequest(), { ...limits, metadata });
    for await (const { TTL } of answers) return toSafeInteger(TTL);
    throw new Error(`${target} ended the call without an answer`);
  } finally {
    channel.close();
  }
}
