/** Lists the endpoints of a Service, and explains why a Service has no ready endpoints. */
import type { EndpointSlice, Pod, Service, StringMap } from '@flotilla/api';
import { assessHealth } from './health.ts';
import { allContainers } from './pod-spec.ts';

export interface Endpoint {
  readonly address: string;
  readonly isReady: boolean;
  readonly pod: string | undefined;
  readonly node: string | undefined;
}

export const labelTexts = (labels: StringMap = {}): readonly string[] =>
  Object.entries(labels).map((label) => label.join('='));

/**
 * Returns one entry per address and port of the Service. A headless Service without ports gets one entry per address.
 */
export function listServiceEndpoints(
  { metadata, spec }: Service,
  slices: readonly EndpointSlice[],
): readonly Endpoint[] {
  const own = slices.filter(
    ({ metadata: { namespace, labels } }) =>
      namespace === metadata.namespace && labels?.['kubernetes.io/service-name'] === metadata.name,
  );
  return own.flatMap(({ endpoints, ports, addressType }) => {
    const suffixes = spec.ports?.length ? new Set(ports?.map(({ port }) => `:${port}`)) : [''];
    return (endpoints ?? []).flatMap(({ addresses, conditions, targetRef, nodeName }) =>
      [...suffixes].map((suffix) => ({
        address: addressType === 'IPv6' ? `[${addresses?.[0]}]${suffix}` : `${addresses?.[0]}${suffix}`,
        isReady: conditions?.ready !== false,
        pod: targetRef?.kind === 'Pod' ? targetRef.name : undefined,
        node: nodeName,
      })),
    );
  });
}

/**
 * Returns a message that explains why the Service has no ready endpoints.
 * @param pods all pods in the Service's namespace
 */
export function whyNoEndpoints({ metadata, spec }: Service, pods: readonly Pod[]): string {
  const selector = labelTexts(spec.selector);
  if (selector.length === 0)
    return 'The Service has no selector. Add one, or create an EndpointSlice with a ready address.';
  const missingOn = (pod: Pod): readonly string[] =>
    selector.filter((label) => !labelTexts(pod.metadata.labels).includes(label));
  const selected = pods.filter((pod) => missingOn(pod).length === 0);
  if (!selected[0]) {
    const close = selector.length > 1 && pods.find((pod) => missingOn(pod).length === 1);
    const hint = close ? ` Pod ${close.metadata.name} lacks only ${missingOn(close)[0]}.` : '';
    return `No pod in ${metadata.namespace} matches the selector ${selector.join(',')}.${hint}`;
  }
  const declared = selected.flatMap((pod) => allContainers(pod.spec)).flatMap(({ ports }) => ports ?? []);
  const unknown = spec.ports?.find(
    ({ targetPort, protocol }) =>
      typeof targetPort === 'string' &&
      !declared.some((port) => port.name === targetPort && port.protocol === protocol),
  );
  if (unknown)
    return `No selected pod has a ${unknown.protocol} port named "${unknown.targetPort}", which is the targetPort.`;
  if (selected.some((pod) => assessHealth(pod).tone === 'good')) return 'Waiting for the EndpointSlice controller.';
  const { word, why } = assessHealth(selected[0]);
  return `No selected pod is ready. ${selected[0].metadata.name} is ${word}${why ? `: ${why}` : '.'}`;
}
