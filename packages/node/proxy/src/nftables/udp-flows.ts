/**
 * Deletes stale UDP conntrack entries. A UDP flow has no explicit end: as long as a client sends from the same port,
 * the kernel keeps forwarding it to the first destination. That holds even if the endpoint has been removed, or if the
 * client started before the Service had rules. So the proxy compares the conntrack entries with the routes, and runs
 * `conntrack` to delete those that do not lead to a current endpoint.
 */
import { type IpFamily, ipFamilyOf } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { toolEnvironment } from '@flotilla/linux';
import { type Endpoint, type Route, type RouteTable, endpointKey, routeKey } from '../table/route.ts';

type RouteChange = Readonly<Record<'before' | 'after', RouteTable>>;

/** Identifies all UDP flows that go to one Service address and port and are forwarded to one endpoint. */
interface Flows extends Pick<Route, 'host' | 'port'> {
  readonly endpoint: Endpoint;
}

/**
 * Matches a line of `conntrack --dump`, which lists the addresses and ports of the original direction and then those of
 * the reply. Captures the original destination and the reply source.
 */
const flowPattern = /dst=(\S+) sport=\d+ dport=(\d+) .*?src=(\S+) dst=\S+ sport=(\d+)/gu;

const endpointsOf = (route: Route | undefined): readonly string[] =>
  [...(route?.endpoints ?? []), ...(route?.insideEndpoints ?? [])].map(endpointKey);

/**
 * Deletes the UDP conntrack entries that a change of the route table has made stale.
 * @returns the routes that lost an endpoint, if the entries could not be listed because `conntrack` does not work on
 *   this node; otherwise an empty list
 */
export async function forgetStaleFlows({ before, after }: RouteChange): Promise<readonly Route[]> {
  const added = [...after].filter(([key, route]) => carriesUdp(route) && !isServed(before.get(key)) && isServed(route));
  const reduced = [...before].filter(([key, route]) => carriesUdp(route) && hasLost(route, after.get(key)));
  const changed = new Map([...added, ...reduced]);
  const isStaleIn = (key: string, endpoint: Endpoint): boolean =>
    changed.has(key) && !endpointsOf(after.get(key)).includes(endpointKey(endpoint));
  const isStale = ({ host, port, endpoint }: Flows): boolean => {
    const key = routeKey({ protocol: 'UDP', host, port });
    return (
      isStaleIn(key, endpoint) || isStaleIn(routeKey({ protocol: 'ANY', host, port: 0 }), { ...endpoint, port: 0 })
    );
  };
  for (const family of new Set([...changed.values()].map(({ host }) => ipFamilyOf(host)))) {
    const all = await listFlows(family);
    if (!all) return reduced.map(([, route]) => route);
    for (const flows of all.filter(isStale)) await forget(flows);
  }
  return [];
}

function carriesUdp({ protocol }: Route): boolean {
  return protocol === 'UDP' || protocol === 'ANY';
}

function isServed(route: Route | undefined): boolean {
  return route !== undefined && route.endpoints.length + (route.insideEndpoints?.length ?? 0) > 0;
}

function hasLost(before: Route, after: Route | undefined): boolean {
  if (before === after) return false;
  const kept = new Set(endpointsOf(after));
  return endpointsOf(before).some((endpoint) => !kept.has(endpoint));
}

async function listFlows(family: IpFamily): Promise<readonly Flows[] | undefined> {
  const text = await conntrack(['--dump', '--family', family.toLowerCase()]);
  if (text === undefined) return undefined;
  const found = new Map<string, Flows>();
  for (const [, host = '', port, address = '', endpointPort] of text.matchAll(flowPattern)) {
    const endpoint = { address, port: Number(endpointPort) };
    found.set(`${host} ${port} ${endpointKey(endpoint)}`, { host, port: Number(port), endpoint });
  }
  return [...found.values()];
}

/**
 * Deletes the conntrack entries of the given flows. The exit code is ignored, because `conntrack` also fails if the
 * entries have already expired.
 */
async function forget({ host, port, endpoint }: Flows): Promise<void> {
  const question = ['--orig-dst', host, '--orig-port-dst', String(port)];
  await conntrack([
    '--delete',
    ...question,
    '--reply-src',
    endpoint.address,
    '--reply-port-src',
    String(endpoint.port),
  ]);
}

/** Runs `conntrack` on UDP entries. Returns its standard output, or undefined if it fails. */
function conntrack([verb = '', ...filter]: readonly string[]): Promise<string | undefined> {
  return runProgram(['conntrack', verb, '--proto', 'udp', ...filter], { env: toolEnvironment() }).then(
    ({ code, stdout }) => (code === 0 ? stdout : undefined),
    () => undefined,
  );
}
