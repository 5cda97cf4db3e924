/** Judges the binding conditions with which a driver delays a pod's binding until it has attached a device. */
import type { resourceV1 as v1 } from '@flotilla/api';
import { resultsOf } from '../../devices/claim-ledger.ts';

export type Readiness = 'ready' | 'waiting' | { readonly failure: string };

export const hasBindingConditions = (allocation: v1.AllocationResult): boolean =>
  resultsOf(allocation).some(({ bindingConditions = [] }) => bindingConditions.length > 0);

export function readinessOf({ metadata, status }: v1.ResourceClaim, nowMs: number, timeoutSeconds: number): Readiness {
  let isReady = true;
  for (const result of resultsOf(status?.allocation)) {
    const { driver, pool, device, shareID, bindingConditions = [], bindingFailureConditions = [] } = result;
    const reported = status?.devices?.find(
      (one) =>
        one.driver === driver && one.pool === pool && one.device === device && (one.shareID ?? shareID) === shareID,
    );
    const met = reported?.conditions?.filter((condition) => condition.status === 'True') ?? [];
    const failed = met.find(({ type }) => bindingFailureConditions.includes(type));
    if (failed) {
      return {
        failure: `device binding failed: claim=${metadata.name}, reason=${failed.reason}, message=${JSON.stringify(failed.message)}`,
      };
    }
    isReady &&= bindingConditions.every((wanted) => met.some(({ type }) => type === wanted));
  }
  if (isReady) return 'ready';
  const isLate = nowMs > Date.parse(status?.allocation?.allocationTimestamp ?? '') + timeoutSeconds * 1000;
  return isLate ? { failure: `device binding timeout: claim=${metadata.name}` } : 'waiting';
}
