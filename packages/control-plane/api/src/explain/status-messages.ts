/**
 * Writes and reads those messages of Kubernetes' Events and conditions that hold a fact which their reason lacks. No
 * other file may match them.
 */
/* oxlint-disable mechanisms/no-error-text -- this is the adapter of these messages */

type ProbeKind = 'Liveness' | 'Readiness' | 'Startup';

/** The message of a pod's `Unhealthy` Event. */
export const probeFailure = {
  describe: (
    kind: ProbeKind,
    { isIgnored, output }: { readonly isIgnored: boolean; readonly output: string },
  ): string => `${kind} probe ${isIgnored ? 'errored and resulted in unknown state' : 'failed'}: ${output}`,
  readKind: (message: string): ProbeKind | undefined =>
    (['Liveness', 'Readiness', 'Startup'] as const).find((kind) => message.startsWith(`${kind} probe `)),
};

/** Part of an autoscaler's condition if a container lacks the request against which its utilization is measured. */
export const missingRequest = {
  describe: ({ resource, container, pod }: Readonly<Record<'resource' | 'container' | 'pod', string>>): string =>
    `missing request for ${resource} in container ${container} of Pod ${pod}`,
  isIn: (message: string): boolean => message.includes('missing request for '),
};
