/**
 * Checks whether an aggregated API server is available, and fetches the resources that it serves. The reasons and
 * messages are the same as in Kubernetes.
 */
import {
  type APIService,
  type APIServiceCondition,
  type ResourceDiscovery,
  discoveredResources,
  endpointSlices,
  services,
} from '@flotilla/api';
import { isRecord, errorMessageOf } from '@flotilla/base';
import type { AggregationNetwork, ServerAccess } from './server-access.ts';

type Verdict = Pick<APIServiceCondition, 'status' | 'reason' | 'message'>;

export interface Findings {
  readonly verdict: Verdict;
  /** The resources that the aggregated server serves in this group version. Undefined if the server is unavailable. */
  readonly resources: readonly ResourceDiscovery[] | undefined;
  /** The URL of the group version's OpenAPI v3 document; undefined when the server has none. */
  readonly openApiUrl: string | undefined;
}

const no = (reason: string, message: string): Findings => ({
  verdict: { status: 'False', reason, message },
  resources: undefined,
  openApiUrl: undefined,
});

/** Returns the URL path prefix of a group version, such as `/api/v1` or `/apis/apps/v1`. */
export function groupVersionPath({ group = '', version = '' }: Pick<APIService['spec'], 'group' | 'version'>): string {
  return group === '' ? `/api/${version}` : `/apis/${group}/${version}`;
}

export async function checkAvailability(
  { spec }: APIService,
  access: ServerAccess,
  reader: AggregationNetwork['reader'],
): Promise<Findings> {
  return (await missingPart(spec, reader)) ?? answered(spec, access);
}

async function missingPart(
  { service }: APIService['spec'],
  reader: AggregationNetwork['reader'],
): Promise<Findings | undefined> {
  const { namespace = '', name = '', port = 443 } = service ?? {};
  const what = `service/${name} in ${JSON.stringify(namespace)}`;
  const found = await reader.get(services, name, namespace);
  if (!found) return no('ServiceNotFound', `${what} is not present`);
  if (found.spec.type !== 'ClusterIP') return undefined;
  const served = found.spec.ports?.find((one) => one.port === port);
  if (!served) return no('ServicePortError', `${what} is not listening on port ${port}`);
  const slices = (await reader.list(endpointSlices, namespace)).filter(
    ({ metadata }) => metadata.labels?.['kubernetes.io/service-name'] === name,
  );
  if (slices.length === 0) return no('EndpointsNotFound', `cannot find endpointslices for ${what}`);
  const portName = served.name ?? '';
  const hasEndpoint = slices.some(
    ({ endpoints, ports }) =>
      (endpoints ?? []).some(({ conditions }) => conditions?.ready !== false) &&
      (ports ?? []).some((one) => (one.name ?? '') === portName && one.port !== undefined),
  );
  if (hasEndpoint) return undefined;
  const lack = `have no addresses with port name ${JSON.stringify(portName)}`;
  return no('MissingEndpoints', `endpointslices for ${what} ${lack}`);
}

async function answered(spec: APIService['spec'], access: ServerAccess): Promise<Findings> {
  const path = groupVersionPath(spec);
  try {
    const resources = discoveredResources(await access.ask(path), spec);
    const verdict = { status: 'True', reason: 'Passed', message: 'all checks passed' };
    return { verdict, resources, openApiUrl: await openApiUrlOf(path, access) };
  } catch (error) {
    const url = `https://${access.host}:${access.port}${path}`;
    return no('FailedDiscoveryCheck', `failing or missing response from ${url}: ${errorMessageOf(error)}`);
  }
}

/**
 * Returns the URL of a group version's OpenAPI v3 document, or undefined if the aggregated server does not publish one.
 */
async function openApiUrlOf(root: string, access: ServerAccess): Promise<string | undefined> {
  const index = await access.ask('/openapi/v3').catch(() => undefined);
  const paths = isRecord(index) ? index['paths'] : undefined;
  const entry = isRecord(paths) ? paths[root.slice(1)] : undefined;
  const url = isRecord(entry) ? entry['serverRelativeURL'] : undefined;
  return typeof url === 'string' ? url : undefined;
}
