/** Lists the rules of an Ingress, and checks whether their backends can serve traffic. */
import type { EndpointSlice, Ingress, IngressBackend, Service } from '@flotilla/api';
import { listServiceEndpoints } from './endpoints.ts';
import type { Health } from './health.ts';

export interface Rule {
  readonly match: string;
  readonly backend: IngressBackend['service'];
}

export function listRules({ spec }: Ingress): readonly Rule[] {
  const rules = (spec.rules ?? []).flatMap(({ host = '*', http }) =>
    (http?.paths ?? []).map(({ path = '/', backend }) => ({ match: host + path, backend: backend?.service })),
  );
  return spec.defaultBackend ? [...rules, { match: '(default)', backend: spec.defaultBackend.service }] : rules;
}

/**
 * Checks that the Service and port of an Ingress rule exist, and that the Service has a ready endpoint.
 * @param services the Services in the Ingress's namespace
 */
export function backendHealth(
  { backend }: Rule,
  services: readonly Service[],
  slices: readonly EndpointSlice[],
): Health {
  const service = services.find(({ metadata }) => metadata.name === backend?.name);
  if (!service) return { tone: 'bad', word: 'No such Service' };
  if (service.spec.type === 'ExternalName') return { tone: 'done', word: 'ExternalName' };
  const wanted = backend?.port;
  if (!service.spec.ports?.some(({ name, port }) => (wanted?.name ? name === wanted.name : port === wanted?.number)))
    return { tone: 'bad', word: 'No such port' };
  return listServiceEndpoints(service, slices).some(({ isReady }) => isReady)
    ? { tone: 'good', word: 'Ready' }
    : { tone: 'bad', word: 'No endpoints' };
}
