/**
 * Limits the number of rules for a Service with very many ports. Each port needs a rule for each endpoint, and a
 * Service may have 20,000 ports. If ports times endpoints is too large, a node uses only a subset of the endpoints.
 * Every port is still served, and different nodes choose different subsets. External IPs multiply the rules again, so
 * their number is limited in the same way.
 */
import { createHash } from 'node:crypto';
import type { Endpoint, EndpointSlice, Service } from '@flotilla/api';

/** Maximum number of (port, endpoint) pairs, and of (port, external IP) pairs, for one Service. */
const pairsMax = 20_000;
/**
 * A Service with at most this many (address, port) pairs always uses all its endpoints, never a subset. Its addresses
 * are its cluster IP and its external IPs.
 */
const fewPorts = 16;

export interface SubsetOptions {
  readonly nodeName: string | undefined;
  /**
   * The nodes (by name) and endpoints (by address) that do not answer probes. These endpoints, and those on these
   * nodes, rank lower when a subset of a Service's endpoints is chosen.
   */
  readonly suspects: ReadonlySet<string> | undefined;
}

/**
 * Returns the external IPs of a Service that are served. That is all of them, unless ports times external IPs exceeds
 * `pairsMax`; then only the first few are served, and always at least one.
 */
export function servedExternalIps({ spec: { ports = [], externalIPs = [] } }: Service): readonly string[] {
  return externalIPs.slice(0, Math.max(1, pairsMax / ports.length));
}

/**
 * Returns the EndpointSlices reduced to the endpoints that this node uses, with at least one endpoint per slice.
 * Returns the same array if no reduction is needed.
 */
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

/**
 * Sorts endpoints by preference: healthy endpoints first, and among those the ones on this node, which a `Local`
 * traffic policy needs.
 */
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
