/** Sets how long a pod stays on a node that is not ready or unreachable, unless the pod has its own toleration. */
import type { Pod, Toleration } from '@flotilla/api';
import type { AdmissionPlugin } from '../plugin.ts';

export interface TolerationDefaults {
  readonly notReadySeconds: number;
  readonly unreachableSeconds: number;
}

export function defaultTolerationSeconds({ notReadySeconds, unreachableSeconds }: TolerationDefaults): AdmissionPlugin {
  const defaults = [
    toleration('node.kubernetes.io/not-ready', notReadySeconds),
    toleration('node.kubernetes.io/unreachable', unreachableSeconds),
  ];
  return {
    name: 'DefaultTolerationSeconds',
    resources: ['pods'],
    mutate({ object, operation, subresource }) {
      const pod = object as Pod;
      // On update too: `tolerations` is an atomic list, so a repeated apply drops the defaults, which no update may do.
      if (subresource !== '' || (operation !== 'CREATE' && operation !== 'UPDATE')) return pod;
      const { tolerations = [] } = pod.spec;
      const missing = defaults.filter(({ key }) => !tolerations.some((known) => speaksOf(known, key)));
      return missing.length === 0 ? pod : { ...pod, spec: { ...pod.spec, tolerations: [...tolerations, ...missing] } };
    },
  };
}

function toleration(key: string, tolerationSeconds: number): Toleration {
  return { key, operator: 'Exists', effect: 'NoExecute', tolerationSeconds };
}

/** Whether a toleration covers the taint. An empty key or effect matches all. */
function speaksOf({ key = '', effect = '' }: Toleration, taint: string | undefined): boolean {
  return (key === '' || key === taint) && (effect === '' || effect === 'NoExecute');
}
