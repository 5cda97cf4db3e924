/** Keeps the device table in step with the informers, and retries the pods that a change may help. */
import {
  type Pod,
  deviceClasses,
  deviceTaintRules,
  pods,
  resourceClaims,
  resourceSlices,
  type resourceV1 as v1,
} from '@flotilla/api';
import { type InformerFactory, keyOf } from '@flotilla/api-client';
import type { SchedulingQueue } from './queue/scheduling-queue.ts';
import { allocatesAlike } from './devices/claim-ledger.ts';
import type { DeviceTable } from './nodes/device-table.ts';
import { claimKeysOf } from './devices/pod-claims.ts';

interface Input {
  readonly informers: InformerFactory;
  readonly devices: DeviceTable;
  readonly queue: SchedulingQueue;
  /** Called for a pending pod whose claim has appeared. */
  readonly podChanged: (pod: Pod) => void;
}

const consumerCount = ({ status }: v1.ResourceClaim): number => status?.reservedFor?.length ?? 0;

/** Returns the functions that unregister the handlers. */
export function followDevices({
  informers,
  devices: { inventory, ledger },
  queue,
  podChanged,
}: Input): readonly (() => void)[] {
  const notify = (): void => queue.notify({ type: 'devicesChanged' });
  ledger.onFreed = notify;
  const follow = <T>(put: (object: T) => void, remove: (object: T) => void) => ({
    added: (object: T) => (put(object), notify()),
    updated: (_old: T, object: T) => (put(object), notify()),
    deleted: (object: T) => (remove(object), notify()),
  });
  const podCache = informers.informer(pods);
  podCache.addIndexers({ awaitedClaim: (pod) => (pod.spec.nodeName ? [] : claimKeysOf(pod)) });
  const awaiting = (claim: v1.ResourceClaim): readonly Pod[] => podCache.byIndex('awaitedClaim', keyOf(claim));
  const claims = informers.informer(resourceClaims);
  return [
    informers.informer(deviceClasses).onChange(
      follow<v1.DeviceClass>(
        (one) => inventory.setClass(one.metadata.name, one),
        (one) => inventory.setClass(one.metadata.name, undefined),
      ),
    ),
    informers.informer(deviceTaintRules).onChange(
      follow<v1.DeviceTaintRule>(
        (rule) => inventory.setRule(rule.metadata.name, rule),
        (rule) => inventory.setRule(rule.metadata.name, undefined),
      ),
    ),
    informers.informer(resourceSlices).onChange(
      follow<v1.ResourceSlice>(
        (slice) => inventory.putSlice(slice),
        (slice) => inventory.removeSlice(slice),
      ),
    ),
    claims.onChange({
      added(claim) {
        ledger.put(claim);
        for (const pod of awaiting(claim)) {
          podChanged(pod);
          queue.reconsider(keyOf(pod));
        }
      },
      updated(old, claim) {
        const before = ledger.allocationOf(keyOf(claim));
        ledger.put(claim);
        const { allocation } = claim.status ?? {};
        if (before && !(allocation && allocatesAlike(before, allocation)) && !ledger.isAssumed(keyOf(claim))) notify();
        else if ((allocation && !before) || consumerCount(claim) < consumerCount(old)) {
          for (const pod of awaiting(claim)) queue.reconsider(keyOf(pod));
        }
      },
      deleted(claim) {
        ledger.remove(claim);
        notify();
      },
      relisted() {
        ledger.reached(claims.revision);
        notify();
      },
    }),
  ];
}
