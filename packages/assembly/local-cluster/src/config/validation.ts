/**
 * Validates the rules of a cluster config that involve several fields, such as unique ports and names, and address
 * ranges that do not overlap.
 */
import { cidrsOverlap, ipv4Text, parseIpv4Range } from '@flotilla/base';
import type { Path, Report } from '@flotilla/base/schema';
import { checkStoreTimings } from '@flotilla/cluster/config';
import { type ClusterConfig, monitoredComponents, portUses } from './cluster-config.ts';
import { isLoopbackRange } from './ranges.ts';

export function validateConfig(config: ClusterConfig, report: Report): void {
  checkPorts(config, report);
  checkNames(config, report);
  checkNetwork(config, report);
  if (config.dualStack && config.runtime === 'process') {
    report(['dualStack'], needsSandbox);
  }
  checkStoreTimings(config.store, report);
  if (config.store.members.length % 2 === 0) {
    report(
      ['store', 'members'],
      'must be an odd number of members: an even number tolerates no more failures than one member fewer',
    );
  }
}

function checkPorts(config: ClusterConfig, report: Report): void {
  const owners = new Map<number, string>();
  for (const { path, owner, port } of portUses(config)) {
    if (port === 0) {
      if (config.ports === 'fixed')
        report(path, 'is missing: give a port, or write `ports: auto` to have free ports chosen');
      continue;
    }
    const other = owners.get(port);
    if (other !== undefined) report(path, `${port} is also the port of ${other}: give each its own`);
    else owners.set(port, owner);
  }
}

function checkNames(config: ClusterConfig, report: Report): void {
  const seen = new Set<string>();
  const check = (entries: readonly { name: string }[], path: Path): void => {
    entries.forEach(({ name }, i) => {
      if (seen.has(name)) report([...path, i, 'name'], `"${name}" is taken: names are unique in a cluster`);
      seen.add(name);
    });
  };
  check(config.store.members, ['store', 'members']);
  check(config.apiServers, ['apiServers']);
  check(config.kubelets, ['kubelets']);
  const monitored = Object.values(monitoredComponents(config)).flat();
  for (const name of Object.keys(config.metricsPorts)) {
    if (!monitored.includes(name))
      report(['metricsPorts', name], `is not known here; known are ${monitored.join(', ')}`);
  }
}

const rangeFields = ['podRange', 'serviceRange', 'nodeRange', 'loadBalancerRange'] as const;
const reservedRanges = ['0.0.0.0/8', '127.0.0.0/24', '169.254.0.0/16', '224.0.0.0/3'];
const needsSandbox = 'needs pods that have a network of their own: leave out `runtime: process`';

function checkNetwork(config: ClusterConfig, report: Report): void {
  const { network, runtime } = config;
  rangeFields.forEach((field, i) => {
    const cidr = network[field];
    if (!cidr) return;
    const rival = rangeFields.slice(0, i).find((other) => cidrsOverlap(cidr, network[other] ?? ''));
    const problem = rangeProblem(cidr, field, config) ?? (rival && `overlaps ${rival} ${network[rival]}`);
    if (problem !== undefined) report(['network', field], problem);
  });
  for (const field of ['hostPorts', 'hosts', 'forwardZones'] as const)
    if (Object.keys(network[field]).length > 0 && runtime === 'process') report(['network', field], needsSandbox);
}

function rangeProblem(
  cidr: string,
  field: (typeof rangeFields)[number],
  { kubelets, runtime }: ClusterConfig,
): string | undefined {
  const range = parseIpv4Range(cidr);
  if (!range || range.prefixLength < 8) return `"${cidr}" is not an address range`;
  if (range.address !== range.first)
    return `begins inside the range: write ${ipv4Text(range.first)}/${range.prefixLength}`;
  const reserved = reservedRanges.find((one) => cidrsOverlap(cidr, one));
  if (reserved !== undefined) return `must leave out ${reserved}, which is reserved`;
  const isLoopback = isLoopbackRange(cidr);
  if (field === 'loadBalancerRange' && !isLoopback)
    return 'must be a range of loopback addresses, such as 127.12.0.0/16';
  if (field === 'nodeRange' && isLoopback) return 'must not be a range of loopback addresses';
  if (runtime === 'process' && !isLoopback) return `is outside of 127.0.0.0/8, which ${needsSandbox}`;
  const needed = {
    podRange: 256 * kubelets.length,
    serviceRange: isLoopback ? 4 : 16,
    nodeRange: 256,
    loadBalancerRange: 4,
  }[field];
  return range.size < needed
    ? `is too small: it needs ${needed} addresses${field === 'podRange' ? ', 256 for each node' : ''}`
    : undefined;
}
