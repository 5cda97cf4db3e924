/**
 * Each port of a Service needs a rule for each endpoint, and a Service may have 20,000 ports. Where that product is too large, a node
 * uses only some of the endpoints. Every port is still served, and different nodes choose different endpoints. External IPs multiply
 * the rules once more, and are bounded likewise.
 */
import { createHash } from 'node:crypto';
import type { Endpoint, EndpointSlice, Service } from '@flotilla/api';

/** The most pairs of a port and an endpoint, or of a port and an external IP, for one Service. */
const pairsMax = 20_000;
/** A Service with at most this many ports, counted once for each of its addresses, always uses all of its endpoints. */
const fewPorts = 16;

export interface SubsetOptions {
  readonly nodeName: string | undefined;
  /** Names of nodes and addresses of endpoints that don't answer. */
  readonly suspects: ReadonlySet<string> | undefined;
}

/** Returns the first external IPs, at least one; or all if the Service does not have too many for its ports. */
export function servedExternalIps({ spec: { ports = [], externalIPs = [] } }: Service): readonly string[] {
  return externalIPs.slice(0, Math.max(1, pairsMax / ports.length));
}

/** Returns the slices with fewer endpoints, but at least one in each; or the very same list if all endpoints can be used. */
export function subsetSlices(
  service: Service,
  slices: readonly EndpointSlice[],
  options: SubsetOptions,
): readonly EndpointSlice[] {
  const count = slices.reduce((sum, { endpoints }) => sum + endpoints.length, 0);
  const routes = (service.spec.ports ?? []).length * (1 + servedExternalIps(service).length);
  const share = Math.max(pairsMax, fewPorts * count) / (routes * count);
  const kept = ({ endpoints }: EndpointSlice): number => Math.max(1, Math.floor(endpoints.length * share));
  if (share >= 1 || slices.every((slice) => slice.endpoints.length <= kept(slice))) return slices;
  return slices.map((slice) => ({ ...slice, endpoints: bestFirst(slice.endpoints, options).slice(0, kept(slice)) }));
}

/** Endpoints that work come first, and among them those on this node, which `trafficPolicy: Local` needs. */
function bestFirst(endpoints: readonly Endpoint[], { nodeName: here, suspects }: SubsetOptions): readonly Endpoint[] {
  const rankOf = ({ addresses: [address = ''], conditions = {}, nodeName = '' }: Endpoint): string => {
    const isReady = conditions.ready !== false;
    const isSuspect = suspects?.has(nodeName) === true || suspects?.has(address) === true;
    const flaws = [!isReady, conditions.serving === false, isSuspect, nodeName !== here];
    return flaws.map(Number).join('') + createHash('sha256').update(`${here} ${address}`).digest('hex');
  };
  return endpoints
    .map((endpoint) => ({ endpoint, rank: rankOf(endpoint) }))
    .sort((a, b) => (a.rank < b.rank ? -1 : 1))
    .map(({ endpoint }) => endpoint);
}
