/**
 * A gang's *decision* names the node and the devices of each of its pods. It is stored in the PodGroup's conditions
 * from before the first binding until after the last, because conditions are all that Kubernetes' role lets a scheduler
 * write there. Each pod has one line:
 *
 *   UID NODE DRIVER/POOL:DEVICE,DEVICE DRIVER/POOL:DEVICE
 *
 * A leader that reads a decision runs all filters again, so a forged one can't place a pod where it doesn't belong.
 */
import type { PodGroup } from '@flotilla/api';
import { resultsOf } from './devices/claim-ledger.ts';
import { poolKeyOf } from './devices/pool.ts';
import type { Wish } from './framework/group-cycle.ts';
import type { Placement } from './framework/plugin.ts';

/** The types of the conditions are this prefix and a number. */
const typePrefix = 'PlacementDecided-';
/** Kubernetes' limit on the message of a condition. */
const messageMaxLength = 32_768;

function lineOf({ pod, node, devices }: Placement): string {
  const pools = new Map<string, string[]>();
  for (const { driver, pool, device } of devices?.claims.flatMap(({ allocation }) => resultsOf(allocation)) ?? []) {
    const key = poolKeyOf(driver, pool);
    if (!pools.get(key)?.push(device)) pools.set(key, [device]);
  }
  return [pod.metadata.uid, node, ...[...pools].map(([key, names]) => `${key}:${names.join(',')}`)].join(' ');
}

/** Returns the type and the message of each condition that stores a decision. */
export function encodeDecision(
  placements: readonly Placement[],
): readonly { readonly type: string; readonly message: string }[] {
  const text = placements.map(lineOf).join('\n');
  return Array.from({ length: Math.ceil(text.length / messageMaxLength) }, (_, i) => ({
    type: `${typePrefix}${i}`,
    message: text.slice(i * messageMaxLength, (i + 1) * messageMaxLength),
  }));
}

/** Returns the conditions that store a group's decision, in order. */
export function decisionConditions({ status }: PodGroup): NonNullable<NonNullable<PodGroup['status']>['conditions']> {
  const numberOf = ({ type }: { readonly type: string }): number => Number(type.slice(typePrefix.length));
  return (status?.conditions ?? [])
    .filter(({ type }) => type.startsWith(typePrefix))
    .sort((a, b) => numberOf(a) - numberOf(b));
}

/** Returns the stored decision by the pod's UID. It is empty if there is none. */
export function decodeDecision(group: PodGroup): ReadonlyMap<string, Wish> {
  const text = decisionConditions(group)
    .map(({ message }) => message)
    .join('');
  return new Map(
    (text === '' ? [] : text.split('\n')).map((line) => {
      const [uid = '', node = '', ...pools] = line.split(' ');
      const devices = pools.flatMap((part) => {
        const [pool, names = ''] = part.split(':');
        return names.split(',').map((name) => `${pool}/${name}`);
      });
      return [uid, { node, devices: new Set(devices) }];
    }),
  );
}
