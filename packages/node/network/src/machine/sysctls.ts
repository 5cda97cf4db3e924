/**
 * Defines and corrects the sysctls that the pod network needs. The kernel sends no notification when most of them
 * change, so they are polled.
 */
import { closeSync, openSync, readSync, writeFileSync } from 'node:fs';
import { errorCodeOf } from '@flotilla/base';

export interface Sysctl {
  /** The sysctl's path, relative to /proc/sys/net. */
  readonly path: string;
  readonly value: 0 | 1 | 2;
}

export function forwardingSysctl(link: string): Sysctl {
  return { path: `ipv4/conf/${link}/forwarding`, value: 1 };
}

/**
 * Returns the sysctls for the host end of a pod's link. They duplicate some of the protections in `link-rules.ts`,
 * because sysctls also apply while the nftables ruleset is flushed, and on a node without nftables. The IPv6 sysctls do
 * not exist on a kernel without IPv6.
 */
export function podLinkSysctls(link: string, { hasIpv6 }: { readonly hasIpv6: boolean }): readonly Sysctl[] {
  return [
    forwardingSysctl(link),
    { path: `ipv4/conf/${link}/rp_filter`, value: 1 },
    { path: `ipv4/conf/${link}/accept_redirects`, value: 0 },
    { path: `ipv4/conf/${link}/accept_source_route`, value: 0 },
    { path: `ipv4/conf/${link}/route_localnet`, value: 0 },
    { path: `ipv6/conf/${link}/accept_ra`, value: 0 },
    hasIpv6
      ? { path: `ipv6/conf/${link}/accept_redirects`, value: 0 }
      : { path: `ipv6/conf/${link}/disable_ipv6`, value: 1 },
  ];
}

/**
 * Sets a sysctl if its current value differs. A sysctl that does not exist is skipped, because its link has just been
 * deleted or the kernel has no IPv6.
 * @returns true if the value was changed
 */
export function correctSysctl({ path, value }: Sysctl): boolean {
  const file = `/proc/sys/net/${path}`;
  try {
    if (readFirstCharacter(file) === String(value)) return false;
    writeFileSync(file, String(value));
    return true;
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return false;
    throw error;
  }
}

const character = Buffer.alloc(1);

/**
 * Reads the first character of a file. `readFileSync` would take 50 % longer, which matters because seven sysctl files
 * are polled for each pod.
 */
function readFirstCharacter(file: string): string {
  const fd = openSync(file, 'r');
  try {
    readSync(fd, character);
    return character.toString('latin1');
  } finally {
    closeSync(fd);
  }
}
