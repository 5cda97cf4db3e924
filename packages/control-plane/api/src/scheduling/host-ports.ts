/**
 * Finds the host ports that a pod uses, and conflicts between pods. A port on `0.0.0.0` conflicts with the same port on
 * any address.
 */
import { memoizedWeakly } from '@flotilla/base';
import type { PodSpec } from '../object.ts';

/** Maps each host port, such as `8080/TCP`, to the host IP addresses on which it is bound. */
export type HostPorts = ReadonlyMap<string, ReadonlySet<string>>;

const everyAddress = '0.0.0.0';

export const hostPortsOf = memoizedWeakly(({ containers, initContainers = [] }: PodSpec): HostPorts => {
  // Sidecars are included because they keep running. Other init containers have exited before the regular containers
  // start.
  const sidecars = initContainers.filter(({ restartPolicy }) => restartPolicy === 'Always');
  const held = new Map<string, Set<string>>();
  for (const { ports = [] } of [...sidecars, ...containers]) {
    for (const { hostPort = 0, hostIP, protocol = 'TCP' } of ports) {
      if (hostPort <= 0) continue;
      const port = `${hostPort}/${protocol}`;
      held.set(port, (held.get(port) ?? new Set<string>()).add(hostIP || everyAddress));
    }
  }
  return held;
});

/** Returns a host port that both pods need, such as `8080/TCP`, or undefined if their host ports do not conflict. */
export function clashingHostPort(one: PodSpec, other: PodSpec): string | undefined {
  const [fewer, more] = smallerFirst(hostPortsOf(one), hostPortsOf(other));
  for (const [port, addresses] of fewer) {
    const others = more.get(port);
    if (others && overlap(addresses, others)) return port;
  }
  return undefined;
}

function overlap(one: ReadonlySet<string>, other: ReadonlySet<string>): boolean {
  const [fewer, more] = smallerFirst(one, other);
  return one.has(everyAddress) || other.has(everyAddress) || [...fewer].some((address) => more.has(address));
}

function smallerFirst<T extends { readonly size: number }>(one: T, other: T): readonly [T, T] {
  return one.size <= other.size ? [one, other] : [other, one];
}
