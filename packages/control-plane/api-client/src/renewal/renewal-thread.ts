/**
 * The worker thread that `backup-renewal.ts` starts. It renews a lease over separate connections when the renewal is
 * overdue and the main thread is busy. In two cases it deliberately lets the lease expire, so that a standby takes over
 * or the node's pods are rescheduled:
 *
 * - The main thread is hung: its event loop has made no progress for 60 s.
 * - The main thread is responsive. Its renewals must then be failing because its API server is failing, so its other
 *   writes would fail too.
 */
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { type NextRound, errorMessageOf, systemClock as clock, watchProgress, repeat } from '@flotilla/base';
import { type ProcessorMeter, startProcessorMeter } from './processor-time.ts';
import { renewLease } from './renewal-calls.ts';
import { type LeaseToRenew, type RenewalOrder, msSinceRenewal, recordRenewal } from './renewal-order.ts';

/**
 * The fraction of the TTL after which a renewal is overdue. Normally the main thread renews a leader's lease after a
 * third of the TTL, and a node's Lease after a quarter.
 */
const overdueShare = 0.45;
const recheckMs = 100;

if (!parentPort) throw new Error('this module runs only as a worker thread');
const parent = parentPort;
const checkProgress = watchProgress(workerData as MessagePort, clock);
const leases = new Map<number, LeaseToRenew>();
/** Measures the main thread's CPU time. It is started only if this process renews a node's Lease. */
let meter: ProcessorMeter | undefined;

parent.on('message', (order: RenewalOrder) => {
  if (order.type === 'forget') return void leases.delete(order.key);
  const isNew = !leases.has(order.key);
  leases.set(order.key, order);
  if (order.lease.type === 'object') meter ??= startProcessorMeter(clock);
  if (!isNew) return;
  // A first renewal connects to the store member before that is urgent.
  if (order.lease.type === 'election' && order.lease.storeMember) void renew(order);
  void lookAfter(order.key);
});

function lookAfter(key: number): Promise<void> {
  const check = async (): Promise<NextRound> => {
    const order = leases.get(key);
    if (!order) return 'stop';
    const leftMs = order.ttlMs * overdueShare - msSinceRenewal(order.times);
    if (leftMs <= 0 && (await checkProgress()) === 'busy') await renew(order);
    return { delayMs: Math.max(leftMs, recheckMs) };
  };
  return repeat(check, { clock, periodMs: recheckMs });
}

async function renew({ key, lease, ttlMs, times, servers }: LeaseToRenew): Promise<void> {
  const sentMs = clock.monotonicMs();
  const done = new AbortController();
  try {
    const call = { signal: done.signal, timeoutMs: ttlMs, processor: meter?.read() };
    const isAlive = await renewLease(lease, servers, call);
    if (isAlive) recordRenewal(times, 'worker', clock.monotonicMs() - sentMs);
    else leases.delete(key);
  } catch (error) {
    const failures: readonly unknown[] = error instanceof AggregateError ? error.errors : [error];
    parent.postMessage({ key, reason: failures.map(errorMessageOf).join('; ') });
  } finally {
    done.abort();
  }
}
