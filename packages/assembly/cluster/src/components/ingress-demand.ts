/** Decides when the supervisor runs the ingress controller's process. A cluster without an Ingress does not pay for that process. */
import type { Timer } from '@flotilla/base';
import type { ComponentContext } from '../manager/component.ts';

/**
 * How long the ingress controller keeps running after the last Ingress is deleted. This gives it time to release that
 * Ingress's host names, and avoids a restart if the Ingress is deployed again.
 */
const lingerMs = 60_000;

export interface IngressDemand {
  /**
   * Starts or stops the ingress controller according to the cluster's state. An Ingress of any class counts, because
   * the controller also warns users about an Ingress that no controller serves.
   */
  update(state: 'has an Ingress' | 'has no Ingress' | 'disabled'): void;
  /** Cancels any pending delayed stop. It neither starts nor stops the ingress controller's process. */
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
