/** Lists the rules of an Ingress, and checks whether their backends can serve traffic. */
import type { EndpointSlice, Ingress, IngressBackend, Service } from '@flotilla/api';
import { type BackendProblem, resolveBackend } from '@flotilla/api/explanations';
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

const problemWords: Readonly<Record<BackendProblem['type'], string>> = {
  'not-a-service': 'Not a Service',
  'no-service': 'No such Service',
  'no-port': 'No such port',
};

/**
 * Shows the problem that `flotilla status` finds with the backend of a rule, or else whether its port has a ready endpoint.
 * @param services the Services in the Ingress's namespace
 */
export function backendHealth(
  { backend }: Rule,
  services: readonly Service[],
  slices: readonly EndpointSlice[],
): Health {
  const resolved = resolveBackend(backend, services);
  if (resolved.type !== 'found') return { tone: 'bad', word: problemWords[resolved.type], why: resolved.why };
  const { service, port } = resolved;
  if (service.spec.type === 'ExternalName') return { tone: 'done', word: 'ExternalName' };
  const ofPort = slices.filter(({ ports }) => ports?.some(({ name = '' }) => name === (port?.name ?? '')));
  return listServiceEndpoints(service, ofPort).some(({ isReady }) => isReady)
    ? { tone: 'good', word: 'Ready' }
    : { tone: 'bad', word: 'No endpoints' };
}
