/** Rules for a config beyond the shape of its fields. */
import { type Ipv4Range, ipv4Text, parseIpv4Range } from '@flotilla/base';
import type { Path, Report } from '@flotilla/base/schema';
import { type ClusterConfig, monitoredComponents, portUses } from './cluster-config.ts';

type AddressRange = Pick<Ipv4Range, 'first' | 'size'>;

const ownAddress: AddressRange = { first: 127 * 2 ** 24, size: 256 };
const nodeRangeSize = 256;

export function validateConfig(config: ClusterConfig, report: Report): void {
  checkPorts(config, report);
  checkNames(config, report);
  checkNetwork(config, report);
  if (config.dualStack && config.runtime === 'process') {
    report(['dualStack'], 'needs pods that have a network of their own: leave out `runtime: process`');
  }
  const { heartbeatIntervalMs, electionTimeoutMs } = config.brain;
  if (electionTimeoutMs < 5 * heartbeatIntervalMs) {
    report(
      ['brain', 'electionTimeoutMs'],
      `must be at least 5 heartbeat intervals, ${5 * heartbeatIntervalMs} ms: else a single late heartbeat deposes the leader`,
    );
  }
  if (config.brain.members.length % 2 === 0) {
    report(['brain', 'members'], 'must be an odd number of members: 4 members tolerate no more failures than 3');
  }
}

function checkPorts(config: ClusterConfig, report: Report): void {
  const owners = new Map<number, string>();
  for (const { path, owner, port } of portUses(config)) {
    if (port === 0) {
      if (config.ports === 'fixed') report(path, 'is missing: give a port, or write `ports: auto` to have all drawn');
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
  check(config.brain.members, ['brain', 'members']);
  check(config.apiServers, ['apiServers']);
  check(config.kubelets, ['kubelets']);
  const monitored = Object.values(monitoredComponents(config)).flat();
  for (const name of Object.keys(config.metricsPorts)) {
    if (!monitored.includes(name))
      report(['metricsPorts', name], `is not known here; known are ${monitored.join(', ')}`);
  }
}

function checkNetwork(config: ClusterConfig, report: Report): void {
  const read = (field: keyof ClusterConfig['network']): AddressRange | undefined => {
    const range = parseRange(config.network[field]);
    if (typeof range === 'string') report(['network', field], range);
    else if (overlaps(range, ownAddress)) report(['network', field], 'must leave out 127.0.0.0/24, the machine itself');
    else return range;
    return undefined;
  };
  const pods = read('podRange');
  const services = read('serviceRange');
  const loadBalancers = read('loadBalancerRange');
  if (pods && services && overlaps(pods, services)) {
    report(['network', 'serviceRange'], `overlaps podRange ${config.network.podRange}`);
  }
  if (loadBalancers && [pods, services].some((other) => other && overlaps(other, loadBalancers))) {
    report(['network', 'loadBalancerRange'], 'overlaps the range of pods or services: name another one');
  }
  if (pods && pods.size < nodeRangeSize * config.kubelets.length) {
    report(['network', 'podRange'], `is too small: each of the ${config.kubelets.length} nodes needs 256 addresses`);
  }
}

/** Returns the range, or the problem with the text. */
function parseRange(text: string): AddressRange | string {
  const range = parseIpv4Range(text);
  if (!range || range.prefixLength < 8 || range.prefixLength > 30) return `"${text}" is not an address range`;
  const { address, first, prefixLength } = range;
  return address === first ? range : `begins inside the range: write ${ipv4Text(first)}/${prefixLength}`;
}

function overlaps(a: AddressRange, b: AddressRange): boolean {
  return a.first < b.first + b.size && b.first < a.first + a.size;
}
