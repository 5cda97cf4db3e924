/** Maintains `status.conditions` by Kubernetes' API conventions, as apimachinery's `SetStatusCondition` does. */
import { type KubeObject, timestamp } from '@flotilla/api';

/** An entry of `status.conditions`. */
export interface StatusCondition {
  /** The aspect that the condition describes, such as `Ready`. */
  readonly type: string;
  readonly status: 'True' | 'False' | 'Unknown';
  /** One word in CamelCase, for programs. */
  readonly reason: string;
  /** A sentence for people. */
  readonly message: string;
  /** The time at which `status` last changed, in RFC 3339 format. */
  readonly lastTransitionTime: string;
  readonly observedGeneration?: number;
}

/** The schema of `status.conditions`, for use in a CustomResourceDefinition. */
export const conditionsSchema = {
  type: 'array',
  'x-kubernetes-list-type': 'map',
  'x-kubernetes-list-map-keys': ['type'],
  items: {
    type: 'object',
    required: ['type', 'status', 'reason', 'message', 'lastTransitionTime'],
    properties: {
      type: { type: 'string' },
      status: { type: 'string', enum: ['True', 'False', 'Unknown'] },
      reason: { type: 'string' },
      message: { type: 'string' },
      lastTransitionTime: { type: 'string', format: 'date-time' },
      observedGeneration: { type: 'integer' },
    },
  },
} as const;

/**
 * Returns the object's conditions with the given ones added or replaced, and marked with the object's generation. A
 * condition keeps its `lastTransitionTime` unless its status changes, so writing the same result again changes nothing
 * and triggers no reconcile. The object is not modified. Default `message`: the empty string.
 */
export function mergeConditions(
  object: Pick<KubeObject, 'metadata'> & {
    readonly status?: { readonly conditions?: readonly StatusCondition[] | undefined } | undefined;
  },
  ...changes: readonly (Pick<StatusCondition, 'type' | 'status' | 'reason'> & { readonly message?: string })[]
): StatusCondition[] {
  const { generation } = object.metadata;
  const observed = generation === undefined ? {} : { observedGeneration: Number(generation) };
  const byType = new Map(object.status?.conditions?.map((condition) => [condition.type, condition]));
  for (const { type, status, reason, message = '' } of changes) {
    const old = byType.get(type);
    const lastTransitionTime = old?.status === status ? old.lastTransitionTime : timestamp(Date.now());
    byType.set(type, { type, status, reason, message, lastTransitionTime, ...observed });
  }
  return [...byType.values()];
}
