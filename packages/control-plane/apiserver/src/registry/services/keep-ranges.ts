/**
 * Maintains the ServiceCIDR objects. The one named `kubernetes` holds this server's configured ranges. Every
 * ServiceCIDR is marked Ready immediately. A finalizer keeps a deleted ServiceCIDR until no Service has an address that
 * only this ServiceCIDR covers.
 */
import { type ServiceCIDR, deepEqual, ipAddresses, isReady, isReason, serviceCidrs, timestamp } from '@flotilla/api';
import { type Clock, type Logger, Wakeup, repeat } from '@flotilla/base';
import { prefixRange } from '@flotilla/store-client';
import { decodableObjects } from '../../cache/version.ts';
import type { StoreWatch } from '../../cache/store-watch.ts';
import { buildCreateWrite, buildMergePatchWrite } from '../own-writes.ts';
import type { AddressRange } from './address-range.ts';
import { isServed } from './addresses.ts';
import { usableRanges } from './ranges.ts';
import { type RepairOptions, repairAllocations } from './repair.ts';

const ownName = 'kubernetes';
const finalizer = 'networking.k8s.io/service-cidr-finalizer';
/** Interval between repairs of the IP and node port allocations, the same as in Kubernetes. */
const repairEveryMs = 180_000;

export interface KeepRangesOptions extends RepairOptions {
  readonly storeWatch: StoreWatch;
  readonly logger: Logger;
}

/**
 * Creates the ServiceCIDR `kubernetes` with this server's ranges. If it exists with different ranges from an earlier
 * start, it is replaced.
 */
export async function ensureOwnRange(
  { registry, context, clock }: RepairOptions,
  ranges: readonly AddressRange[],
): Promise<void> {
  const cidrs = ranges.map(({ cidr }) => cidr);
  const target = { kind: serviceCidrs, namespace: '', name: ownName };
  const present = (await registry.get(target, '', '', context).catch((error: unknown) => {
    if (isReason(error, 'NotFound')) return undefined;
    throw error;
  })) as ServiceCIDR | undefined;
  if (present && deepEqual(present.spec.cidrs, cidrs) && present.metadata.deletionTimestamp === undefined) return;
  try {
    if (present) {
      await registry.write(buildMergePatchWrite(target, { metadata: { finalizers: null } }), context);
      await registry.delete(target, {}, context).catch(unlessGone);
    }
    const { apiVersion, kind } = serviceCidrs;
    const metadata = { name: ownName, finalizers: [finalizer] };
    await registry.write(buildCreateWrite(target, { apiVersion, kind, metadata, spec: { cidrs } }), context);
    await registry.write(readyPatch(target.name, clock), context);
  } catch (error) {
    // These errors mean that another API server, starting at the same time, made the change first.
    if (!isReason(error, 'AlreadyExists') && !isReason(error, 'NotFound')) throw error;
  }
}

/**
 * Reconciles the ServiceCIDRs on every change and repairs allocations periodically, until the context's signal is
 * aborted.
 */
export async function keepRanges(options: KeepRangesOptions): Promise<void> {
  const { context, storeWatch, clock, logger } = options;
  const { signal } = context;
  const wakeup = new Wakeup();
  /** Whether a terminating range still has addresses in use. */
  let isWaiting = false;
  const { wake } = wakeup;
  const wakeIfWaiting = (): void => {
    if (isWaiting) wake();
  };
  const subscriptions = [
    storeWatch.subscribe(serviceCidrs.resource.storagePrefix, { onChanges: wake, onLost: wake }),
    storeWatch.subscribe(ipAddresses.resource.storagePrefix, { onChanges: wakeIfWaiting, onLost: wakeIfWaiting }),
  ];
  let repairedMs = -Infinity;
  const settle = async (): Promise<void> => {
    isWaiting = await settleRanges(options);
    if (clock.monotonicMs() - repairedMs < repairEveryMs) return;
    repairedMs = clock.monotonicMs();
    await repairAllocations(options);
  };
  const warning = { logger, message: 'failed to repair Service IP allocations' };
  await repeat(settle, { clock, signal, periodMs: repairEveryMs, backoff: 5_000, wakeup, warning });
  for (const unsubscribe of subscriptions) unsubscribe();
}

/**
 * Adds the finalizer and the Ready condition to each ServiceCIDR, and removes the finalizer from terminating ones that
 * are unused.
 * @returns true if a terminating ServiceCIDR still has addresses in use.
 */
async function settleRanges(options: KeepRangesOptions): Promise<boolean> {
  const { registry, client, context, clock } = options;
  const { kvs } = await client.kv.range(prefixRange(serviceCidrs.resource.storagePrefix), { signal: context.signal });
  const all = decodableObjects(kvs) as readonly ServiceCIDR[];
  const living = all.filter(({ metadata }) => metadata.deletionTimestamp === undefined);
  let isWaiting = false;
  for (const one of all) {
    const { name, finalizers = [] } = one.metadata;
    const target = { kind: serviceCidrs, namespace: '', name };
    const others = finalizers.filter((text) => text !== finalizer);
    if (living.includes(one)) {
      if (others.length === finalizers.length) {
        await registry
          .write(buildMergePatchWrite(target, { metadata: { finalizers: [...finalizers, finalizer] } }), context)
          .catch(unlessGone);
      }
      if (!isReady(one)) await registry.write(readyPatch(name, clock), context).catch(unlessGone);
    } else if (others.length < finalizers.length) {
      if (await isUsed(options, one, living)) isWaiting = true;
      else
        await registry
          .write(buildMergePatchWrite(target, { metadata: { finalizers: others } }), context)
          .catch(unlessGone);
    }
  }
  return isWaiting;
}

/** Returns true if an allocated address is in this terminating ServiceCIDR and in none of the remaining ones. */
async function isUsed(
  { client, context }: KeepRangesOptions,
  { spec }: ServiceCIDR,
  living: readonly ServiceCIDR[],
): Promise<boolean> {
  const ending = usableRanges(spec.cidrs);
  const staying = living.flatMap((one) => usableRanges(one.spec.cidrs));
  const { kvs } = await client.kv.range(prefixRange(ipAddresses.resource.storagePrefix), { signal: context.signal });
  return decodableObjects(kvs)
    .map(({ metadata }) => metadata.name)
    .some((address) => isServed(address, ending) && !isServed(address, staying));
}

function readyPatch(name: string, clock: Clock): ReturnType<typeof buildMergePatchWrite> {
  const lastTransitionTime = timestamp(clock.wallMs());
  const ready = { type: 'Ready', status: 'True', reason: '', message: 'Kubernetes Service CIDR is ready' };
  const conditions = [{ ...ready, lastTransitionTime }];
  return buildMergePatchWrite({ kind: serviceCidrs, namespace: '', name }, { status: { conditions } }, 'status');
}

function unlessGone(error: unknown): void {
  if (!isReason(error, 'NotFound')) throw error;
}
