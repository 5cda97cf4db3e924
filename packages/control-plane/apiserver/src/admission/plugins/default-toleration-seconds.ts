/**
 * The DefaultTolerationSeconds admission plugin. It adds tolerations that limit how long a pod stays on a not-ready or
 * unreachable node, unless the pod already tolerates those taints.
 */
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
      // The default tolerations are also added on update. `tolerations` is an atomic list, so a repeated apply would
      // drop them, and removing a toleration from a pod is forbidden.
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

/**
 * Returns true if a toleration applies to the NoExecute taint with the given key. An empty key or effect matches any.
 */
function speaksOf({ key = '', effect = '' }: Toleration, taint: string | undefined): boolean {
  return (key === '' || key === taint) && (effect === '' || effect === 'NoExecute');
}
