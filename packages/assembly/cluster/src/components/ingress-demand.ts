/** Decides when the supervisor runs the ingress controller's process. A cluster without an Ingress does not pay for that process. */
import type { Timer } from '@flotilla/base';
import type { ComponentContext } from '../manager/component.ts';

/** The process outlives the last Ingress by this time, so that it can release the Ingress's hosts, and a redeployment needs no restart. */
const lingerMs = 60_000;

export interface IngressDemand {
  /** An Ingress of any class counts, because the controller tells its owner if no controller serves it. */
  update(state: 'has an Ingress' | 'has no Ingress' | 'disabled'): void;
  /** Leaves the process as it is. */
  close(): void;
}

export function createIngressDemand({
  clock,
  setDemand,
}: Pick<ComponentContext, 'clock' | 'setDemand'>): IngressDemand {
  let current: Parameters<IngressDemand['update']>[0] | undefined;
  let linger: Timer | undefined;
  const demand = (isNeeded: boolean): void => setDemand?.({ kind: 'ingress', isNeeded });
  return {
    update(state) {
      if (state === current) return;
      current = state;
      linger?.cancel();
      if (state === 'has no Ingress') linger = clock.after(lingerMs, () => demand(false), { unref: true });
      else demand(state === 'has an Ingress');
    },
    close: () => linger?.cancel(),
  };
}
