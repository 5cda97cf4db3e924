/** Says why a Service leads to no pod, and why the backend of an Ingress leads to no port of a Service. */
import { isReady } from '../conditions.ts';
import type { IngressBackend, Pod, Service, ServicePort } from '../object.ts';
import { namedPort } from '../service/named-ports.ts';

/** Each `text` completes a sentence that begins with the Service's name. */
type ServiceProblem =
  | { readonly type: 'no-selector' | 'no-pod'; readonly text: string }
  | { readonly type: 'unknown-port'; readonly text: string; readonly ports: readonly ServicePort[] }
  /** No selected pod is ready, and `pod` is one of them. */
  | { readonly type: 'unready'; readonly text: string; readonly pod: Pod };

export const isServing = (pod: Pod): boolean => isReady(pod) && pod.metadata.deletionTimestamp === undefined;

export const hasSelector = ({ spec }: Service): boolean =>
  spec.type !== 'ExternalName' && Object.keys(spec.selector ?? {}).length > 0;

type Label = readonly [key: string, value: string];

const hasLabel = ({ metadata }: Pod, [key, value]: Label): boolean => metadata.labels?.[key] === value;

/** @param pods the pods in the Service's namespace */
export function selectPods(service: Service, pods: readonly Pod[]): readonly Pod[] {
  const selector = Object.entries(service.spec.selector ?? {});
  return hasSelector(service) ? pods.filter((pod) => selector.every((label) => hasLabel(pod, label))) : [];
}

/**
 * Returns the first reason why one of the given ports of a Service gets no ready endpoint from the pods, if there is one.
 * @param pods the pods in the Service's namespace
 */
export function findServiceProblem(
  service: Service,
  pods: readonly Pod[],
  ports: readonly ServicePort[] = service.spec.ports ?? [],
): ServiceProblem | undefined {
  if (!hasSelector(service))
    return {
      type: 'no-selector',
      text: 'has no endpoints: it needs a selector, or an EndpointSlice with a ready address',
    };
  const selected = selectPods(service, pods);
  const [pod] = selected;
  if (!pod) return { type: 'no-pod', text: `has no endpoints: ${describeUnmatchedSelector(service, pods)}` };
  const serving = selected.filter(isServing);
  const candidates = serving.length > 0 ? serving : selected;
  const unknown = ports.filter(
    ({ targetPort: name, protocol = 'TCP' }) =>
      typeof name === 'string' && candidates.every((one) => namedPort(one, { name, protocol }) === undefined),
  );
  if (unknown[0]) {
    const { targetPort, protocol = 'TCP' } = unknown[0];
    const text = `has the targetPort ${targetPort}, but its pods have no port of that name for ${protocol}`;
    return { type: 'unknown-port', text, ports: unknown };
  }
  return serving.length > 0 ? undefined : { type: 'unready', text: 'has no ready pod', pod };
}

function describeUnmatchedSelector({ spec }: Service, pods: readonly Pod[]): string {
  const selector = Object.entries(spec.selector ?? {});
  const listMissing = (pod: Pod): readonly Label[] => selector.filter((label) => !hasLabel(pod, label));
  const format = (labels: readonly Label[]): string => labels.map((label) => label.join('=')).join();
  const close = selector.length > 1 && pods.find((pod) => listMissing(pod).length === 1);
  const hint = close ? `; pod ${close.metadata.name} lacks only ${format(listMissing(close))}` : '';
  return `its selector ${format(selector)} matches no pod${hint}`;
}

export interface BackendProblem {
  readonly type: 'not-a-service' | 'no-service' | 'no-port';
  readonly why: string;
  readonly remedy?: string;
}

/** `port` is undefined for an ExternalName Service that does not list it. */
type ResolvedBackend = { readonly type: 'found'; readonly service: Service; readonly port: ServicePort | undefined };

/**
 * Finds the Service and the port to which the backend of an Ingress refers.
 * @param services the Services in the Ingress's namespace
 */
export function resolveBackend(
  backend: IngressBackend['service'],
  services: readonly Service[],
): ResolvedBackend | BackendProblem {
  if (!backend) return { type: 'not-a-service', why: 'its backend is not a Service' };
  const { name, port: wanted = {} } = backend;
  const service = services.find(({ metadata }) => metadata.name === name);
  if (!service) {
    const remedy = 'create the Service, or correct the Ingress';
    return { type: 'no-service', why: `its Service ${name} does not exist`, remedy };
  }
  const port = service.spec.ports?.find((one) => isBackendPort(one, backend));
  if (port || service.spec.type === 'ExternalName') return { type: 'found', service, port };
  const why = `its Service ${name} has no port ${wanted.name || wanted.number}`;
  return { type: 'no-port', why, remedy: 'correct the port in the Ingress' };
}

/** True if the backend of an Ingress refers to this port of its Service. */
export function isBackendPort(port: ServicePort, { port: wanted }: NonNullable<IngressBackend['service']>): boolean {
  return wanted?.name ? port.name === wanted.name : port.port === wanted?.number;
}
