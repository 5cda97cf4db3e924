/** Writes the condition `Available` of APIServices, and counts their outages. */
import {
  type APIService,
  type APIServiceCondition,
  type Kind,
  apiServices,
  findAvailableCondition,
  isConflict,
  isReason,
  timestamp,
} from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import type { Metrics } from '@flotilla/base/metrics';
import { buildMergePatchWrite } from '../registry/own-writes.ts';
import type { Registry } from '../registry/registry.ts';
import type { WriteContext } from '../registry/request.ts';

/**
 * Writes the `Available` condition of an APIService, unless the condition already has the same status, reason and
 * message.
 */
export type WriteAvailability = (
  api: APIService,
  verdict: Omit<APIServiceCondition, 'type'>,
  context: WriteContext,
) => Promise<void>;

interface WriterOptions {
  readonly registry: Registry;
  readonly clock: Clock;
  readonly metrics: Metrics;
}

export function availabilityWriter({ registry, clock, metrics }: WriterOptions): WriteAvailability {
  const outages = metrics.counter({
    name: 'aggregator_unavailable_apiservice_total',
    help: 'How often an APIService became unavailable, by reason.',
    labels: ['name', 'reason'],
  });
  return async (api, verdict, context) => {
    const known = findAvailableCondition(api);
    const { status, reason, message } = verdict;
    if (known?.status === status && known.reason === reason && known.message === message) return;
    const lastTransitionTime = known?.status === status ? known.lastTransitionTime : timestamp(clock.wallMs());
    const condition = { type: 'Available', status, lastTransitionTime, reason, message };
    const others = (api.status?.conditions ?? []).filter(({ type }) => type !== 'Available');
    const target = { kind: apiServices as unknown as Kind, namespace: '', name: api.metadata.name };
    const change = { metadata: { uid: api.metadata.uid }, status: { conditions: [...others, condition] } };
    try {
      await registry.write(buildMergePatchWrite(target, change, 'status'), context);
      if (known?.status === 'True' && status !== 'True') outages.with(api.metadata.name, reason ?? '').add();
    } catch (error) {
      // The APIService was deleted or replaced meanwhile.
      if (!isReason(error, 'NotFound') && !isConflict(error)) throw error;
    }
  };
}
