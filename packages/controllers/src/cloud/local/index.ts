/** The provider `local`, for a cluster whose nodes all run on this machine. It has no routes: the nodes set those themselves. */
import { hostname, machine } from 'node:os';
import { OperatingError, parseIpv4Range } from '@flotilla/base';
import type { CloudProvider, Instances } from '../provider.ts';
import { localLoadBalancers } from '../local.ts';

const instances: Instances = {
  describe: ({ metadata }) =>
    Promise.resolve({ providerId: `local://${hostname()}/${metadata.name}`, type: `local.${machine()}` }),
  // The machine of every node is the one that runs this code.
  stateOf: () => Promise.resolve('running'),
};

/**
 * @param loadBalancerRange addresses of this machine, such as `127.12.0.0/16`.
 * @throws OperatingError `INVALID_OPTIONS` when that is no IPv4 range.
 */
export function localCloud(loadBalancerRange: string): CloudProvider {
  const range = parseIpv4Range(loadBalancerRange);
  if (!range) throw new OperatingError('INVALID_OPTIONS', `"${loadBalancerRange}" is not an IPv4 CIDR`);
  return { instances, loadBalancers: (services) => localLoadBalancers(range, services) };
}
