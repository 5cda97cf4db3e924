/**
 * Gathers the Lease renewals of a large cluster. 5,000 nodes send one every 2 ms. Served one by one, each would wake the store, its disk,
 * its peers and every watcher, and that costs several times as much as the write itself. So once they come faster than `busyCount` in a
 * period, they wait for its end and are served together. A node has tens of seconds to renew its Lease.
 */
import { startTimer } from '@flotilla/base';
import type { Attributes } from '../request/attributes.ts';

const periodMs = 100;
const busyCount = 5;

interface Period {
  count: number;
  readonly followsBusyOne: boolean;
  readonly end: Promise<void>;
}

let period: Period | undefined;

export function isHeartbeat(attributes: Attributes): boolean {
  if (attributes.type === 'path') return false;
  return attributes.namespace === 'kube-node-lease' && attributes.resource === 'leases' && attributes.verb === 'update';
}

/** Returns a promise if the renewal has to wait. */
export function gatherHeartbeats(): Promise<void> | undefined {
  period ??= beginPeriod({ followsBusyOne: false });
  return ++period.count > busyCount || period.followsBusyOne ? period.end : undefined;
}

function beginPeriod({ followsBusyOne }: Pick<Period, 'followsBusyOne'>): Period {
  const end = new Promise<void>((resolve) => {
    startTimer(periodMs, () => {
      period = begun.count > busyCount ? beginPeriod({ followsBusyOne: true }) : undefined;
      resolve();
    });
  });
  const begun = { count: 0, followsBusyOne, end };
  return begun;
}
