/** Lists the endpoints of a Service, and explains why a Service has no ready endpoints. */
import type { EndpointSlice, Pod, Service, StringMap } from '@flotilla/api';
import { describeUnreadyPod, findServiceProblem } from '@flotilla/api/explanations';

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
export function whyNoEndpoints(service: Service, pods: readonly Pod[]): string {
  const problem = findServiceProblem(service, pods);
  if (!problem) return 'Waiting for the EndpointSlice controller.';
  const example =
    problem.type === 'unready' ? `: ${describeUnreadyPod(problem.pod, { findWarning: () => undefined })}` : '';
  return `The Service ${problem.text}${example}.`;
}
