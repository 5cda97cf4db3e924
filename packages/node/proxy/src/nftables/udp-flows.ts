/**
 * A UDP flow has no explicit end. The kernel keeps sending a client to its first destination for as long as the client
 * sends from the same port: also when the endpoint is gone, and also when the client began before the service had
 * rules. So the proxy compares the kernel's flows with the routes, and makes the kernel forget those that lead
 * elsewhere, by the program `conntrack`.
 */
import { type IpFamily, ipFamilyOf } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { toolEnvironment } from '@flotilla/linux';
import { type Endpoint, type Route, type RouteTable, endpointKey, routeKey } from '../table/route.ts';

type RouteChange = Readonly<Record<'before' | 'after', RouteTable>>;

/** All flows to one address and port that one endpoint answers. */
interface Flows extends Pick<Route, 'host' | 'port'> {
  readonly endpoint: Endpoint;
}

/** A line names the addresses and ports of the question first, and then those of the answer. */
const flowPattern = /dst=(\S+) sport=\d+ dport=(\d+) .*?src=(\S+) dst=\S+ sport=(\d+)/gu;

const endpointsOf = (route: Route | undefined): readonly string[] =>
  [...(route?.endpoints ?? []), ...(route?.insideEndpoints ?? [])].map(endpointKey);

/** @returns the routes that have lost an endpoint whose clients could not be moved, because `conntrack` does not work here */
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

/** The program also fails when the flows have ended meanwhile, so its result says nothing. */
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

/** @returns the output of the program; undefined when the program has failed */
function conntrack([verb = '', ...filter]: readonly string[]): Promise<string | undefined> {
  return runProgram(['conntrack', verb, '--proto', 'udp', ...filter], { env: toolEnvironment() }).then(
    ({ code, stdout }) => (code === 0 ? stdout : undefined),
    () => undefined,
  );
}
