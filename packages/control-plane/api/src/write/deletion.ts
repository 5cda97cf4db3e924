/**
 * The deletion of an object. A delete either removes the object at once, or marks it with `deletionTimestamp`. A marked
 * object stays while it has finalizers; a marked pod also stays until its kubelet deletes it again with grace period 0.
 * The write that removes the last of these holds also removes the object.
 */
import { invalidField, notSupported } from '../field-error.ts';
import type { DeleteOptions, KubeObject, NamedMeta } from '../object.ts';
import type { Resource, Strategy } from '../resource.ts';
import { invalidObject } from '../status.ts';
import { timestamp } from '../units/time.ts';

const policies = ['Foreground', 'Background', 'Orphan'];

/** Validates DeleteOptions, so that a misspelled dry run does not delete. @throws ApiError Invalid. */
export function checkDeleteOptions({ propagationPolicy: policy, orphanDependents, dryRun = [] }: DeleteOptions): void {
  const errors = [
    ...(policy !== undefined && orphanDependents !== undefined
      ? [invalidField('propagationPolicy', policy, 'orphanDependents and deletionPropagation cannot be both set')]
      : []),
    ...(policy === undefined || policies.includes(policy)
      ? []
      : [notSupported('propagationPolicy', policy, [...policies, 'nil'])]),
    ...(dryRun.every((value) => value === 'All') ? [] : [notSupported('dryRun', dryRun, ['All'])]),
  ];
  if (errors.length > 0) throw invalidObject({ group: 'meta.k8s.io', kind: 'DeleteOptions' }, '', errors);
}

/** Returns the propagation policy that the options ask for, in their new or their old form. */
export function askedPropagation({ propagationPolicy, orphanDependents }: DeleteOptions): string | undefined {
  if (orphanDependents === undefined) return propagationPolicy;
  return orphanDependents ? 'Orphan' : 'Background';
}

const orphanFinalizer = 'orphan';
const foregroundFinalizer = 'foregroundDeletion';
/** The longest duration that Go's clients can hold, some 292 years. A much longer one would end at a time that nobody can read. */
const graceMaxSeconds = 9_223_372_036;

type WithSpecFinalizers = KubeObject & { readonly spec?: { readonly finalizers?: readonly string[] } };

/** Whether finalizers keep the object. Only namespaces also have finalizers in their spec. */
function isHeld(object: KubeObject): boolean {
  if ((object.metadata.finalizers ?? []).length > 0) return true;
  return isNamespace(object) && ((object as WithSpecFinalizers).spec?.finalizers ?? []).length > 0;
}

function isNamespace({ apiVersion, kind }: KubeObject): boolean {
  return apiVersion === 'v1' && kind === 'Namespace';
}

export function isTerminating({ metadata }: KubeObject): boolean {
  return metadata.deletionTimestamp !== undefined;
}

/** Whether a write leaves an object that nothing holds any more. */
export function isOver(object: KubeObject): boolean {
  return isTerminating(object) && !isHeld(object) && (object.metadata.deletionGracePeriodSeconds ?? 0) === 0;
}

/** Whether the object in a delete's response still exists. */
export function livesOn(object: KubeObject): boolean {
  return isTerminating(object) && !isOver(object);
}

export type Deletion = { readonly type: 'delete' | 'keep' | 'put'; readonly object: KubeObject };

/** Decides what a delete does to an object. @throws ApiError Invalid for invalid options. */
export function decideDeletion(
  resource: Resource,
  object: KubeObject,
  options: DeleteOptions,
  nowMs: number,
): Deletion {
  checkDeleteOptions(options);
  const requested = options.gracePeriodSeconds;
  const granted = resource.strategy.gracePeriodSeconds(object, requested);
  const graceSeconds = Math.min(granted ?? 0, graceMaxSeconds);
  const finalizers = finalizersAfter(object.metadata.finalizers ?? [], options, resource.strategy);
  const asked: KubeObject = { ...object, metadata: withFinalizers(object.metadata, finalizers) };
  const held = isTerminating(object) ? asked : resource.strategy.prepareForDelete(asked, timestamp(nowMs));
  const marked = isTerminating(object)
    ? shortened(held, graceSeconds, requested, nowMs)
    : mark(held, graceSeconds, nowMs);
  const next = isNamespace(object) ? terminatingNamespace(marked) : marked;
  // A pod is marked even if it goes at once.
  if (isOver(next)) return { type: 'delete', object: isTerminating(object) || granted !== undefined ? next : object };
  return { type: 'put', object: next };
}

function withFinalizers(metadata: NamedMeta, finalizers: readonly string[]): NamedMeta {
  const { finalizers: _, ...rest } = metadata;
  return finalizers.length === 0 ? rest : { ...rest, finalizers };
}

function mark(object: KubeObject, graceSeconds: number, nowMs: number): KubeObject {
  const { generation } = object.metadata;
  const metadata: NamedMeta = {
    ...object.metadata,
    deletionTimestamp: timestamp(nowMs + graceSeconds * 1000),
    deletionGracePeriodSeconds: graceSeconds,
    ...(generation !== undefined && !isNamespace(object) && { generation: generation + 1 }),
  };
  return { ...object, metadata };
}

/** A second delete can only shorten the grace period, which counts from the first delete. */
function shortened(object: KubeObject, graceSeconds: number, requested: number | undefined, nowMs: number): KubeObject {
  const { deletionTimestamp = '', deletionGracePeriodSeconds: left = 0 } = object.metadata;
  if (requested === undefined && graceSeconds !== 0) return object;
  if (graceSeconds >= left) return object;
  const endMs = Date.parse(deletionTimestamp);
  const soonerMs = endMs - (left - graceSeconds) * 1000;
  // The end does not move into the past, and an end that has passed stays: quotas count pods by it.
  const isOverdue = soonerMs < nowMs;
  const metadata: NamedMeta = {
    ...object.metadata,
    deletionTimestamp: timestamp(isOverdue ? Math.min(endMs, nowMs) : soonerMs),
    deletionGracePeriodSeconds: isOverdue ? Math.min(graceSeconds, 1) : graceSeconds,
  };
  return { ...object, metadata };
}

function terminatingNamespace(object: KubeObject): KubeObject {
  const { status } = object as KubeObject & { readonly status?: object };
  const { deletionGracePeriodSeconds: _, ...metadata } = object.metadata;
  return { ...object, metadata, status: { ...status, phase: 'Terminating' } } as KubeObject;
}

/** The garbage collector's finalizers follow from the propagation policy; all others stay. */
function finalizersAfter(
  finalizers: readonly string[],
  options: DeleteOptions,
  { dependents }: Strategy,
): readonly string[] {
  if (dependents === 'none') return finalizers;
  const others = finalizers.filter((name) => name !== orphanFinalizer && name !== foregroundFinalizer);
  switch (askedPropagation(options)) {
    case 'Background':
      return others;
    case 'Foreground':
      return [...others, foregroundFinalizer];
    case 'Orphan':
      return [...others, orphanFinalizer];
    default:
      // One of the collector's finalizers on the object overrides the default of its kind.
      return dependents === 'orphaned' && others.length === finalizers.length
        ? [...others, orphanFinalizer]
        : finalizers;
  }
}
