/**
 * Reads this machine's IPv4 routes, so that a cluster's CIDRs can be checked for overlap with networks that the machine
 * already reaches.
 */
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

/**
 * Runs `ip -json -4` with the given arguments and parses its output.
 * @returns an empty list if the command fails, as `ip route get` does when there is no route
 */
export async function queryIp<T>(...args: readonly string[]): Promise<readonly T[]> {
  const { code, stdout } = await runProgram(['ip', '-json', '-4', ...args], { env: toolEnvironment() });
  return code === 0 && stdout.trim() !== '' ? (JSON.parse(stdout) as readonly T[]) : [];
}

/**
 * Returns the CIDRs to which this machine has routes. All routing tables are included, because VPNs use separate
 * tables. Default routes are excluded, including split ones such as 0.0.0.0/1.
 */
export async function routedNetworks(): Promise<readonly string[]> {
  // A missing `ip` command is harmless: the sandbox runtime cannot run without it, so no cluster CIDR could shadow a
  // network.
  const routes = await queryIp<IpRoute>('route', 'show', 'table', 'all').catch(() => []);
  return routes
    .filter(({ type }) => type === undefined || type === 'local')
    .map(({ dst }) => (dst.includes('/') ? dst : `${dst}/32`))
    .filter((cidr) => (parseIpv4Range(cidr)?.prefixLength ?? 0) >= 8);
}
