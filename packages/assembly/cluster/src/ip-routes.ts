/** The IPv4 routes of this machine, which the ranges of a cluster must not hide. */
import { parseIpv4Range } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { toolEnvironment } from '@flotilla/linux';

/** An entry of `ip -json route`. */
export interface IpRoute {
  readonly dst: string;
  readonly type?: string;
  readonly dev?: string;
  readonly gateway?: string;
  readonly prefsrc?: string;
}

/** @returns nothing if the command fails, as `route get` does without a route */
export async function queryIp<T>(...args: readonly string[]): Promise<readonly T[]> {
  const { code, stdout } = await runProgram(['ip', '-json', '-4', ...args], { env: toolEnvironment() });
  return code === 0 && stdout.trim() !== '' ? (JSON.parse(stdout) as readonly T[]) : [];
}

/** The CIDRs to which this machine has routes, in any table: VPNs use their own. Default routes, also split ones, are left out. */
export async function routedNetworks(): Promise<readonly string[]> {
  // Without `ip` there is no sandbox either, and so no range that could hide a network.
  const routes = await queryIp<IpRoute>('route', 'show', 'table', 'all').catch(() => []);
  return routes
    .filter(({ type }) => type === undefined || type === 'local')
    .map(({ dst }) => (dst.includes('/') ? dst : `${dst}/32`))
    .filter((cidr) => (parseIpv4Range(cidr)?.prefixLength ?? 0) >= 8);
}

/** False if one of them is not an IPv4 CIDR. */
export function cidrsOverlap(a: string, b: string): boolean {
  const [first, second] = [parseIpv4Range(a), parseIpv4Range(b)];
  if (!first || !second) return false;
  return first.first < second.first + second.size && second.first < first.first + first.size;
}
