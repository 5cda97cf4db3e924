/**
 * Decides what a delete request does to an object: it either removes the object immediately, or marks it with
 * `deletionTimestamp`. A marked object remains while it has finalizers. A marked pod also remains until its kubelet
 * deletes it again with a grace period of 0. The write that clears the last finalizer or the grace period also removes
 * the object.
 */
import { invalidField, notSupported } from '../field-error.ts';
import type { DeleteOptions, KubeObject, NamedMeta } from '../object.ts';
import type { Resource, Strategy } from '../resource.ts';
import { invalidObject } from '../status.ts';
import { timestamp } from '../units/time.ts';

const policies = ['Foreground', 'Background', 'Orphan'];
const optionsKind = { group: 'meta.k8s.io', kind: 'DeleteOptions' };

/** The delete option that removes a stored value which can't be decrypted or decoded. */
export const unsafeDeleteOption = 'ignoreStoreReadErrorWithClusterBreakingPotential';
const optionsThatNeedTheObject = [
  'propagationPolicy',
  'orphanDependents',
  'gracePeriodSeconds',
  'preconditions',
] as const;

/**
 * Validates DeleteOptions. Among other things, this keeps a misspelled `dryRun` value from causing a real delete.
 * @throws ApiError Invalid if the options are invalid.
 */
export function checkDeleteOptions(options: DeleteOptions): void {
  const { propagationPolicy: policy, orphanDependents, dryRun = [] } = options;
  const excluded = options[unsafeDeleteOption] === true ? optionsThatNeedTheObject : [];
  const errors = [
    ...(policy !== undefined && orphanDependents !== undefined
      ? [invalidField('propagationPolicy', policy, 'orphanDependents and deletionPropagation cannot be both set')]
      : []),
    ...(policy === undefined || policies.includes(policy)
      ? []
      : [notSupported('propagationPolicy', policy, [...policies, 'nil'])]),
    ...(dryRun.every((value) => value === 'All') ? [] : [notSupported('dryRun', dryRun, ['All'])]),
    ...excluded
      .filter((name) => options[name] !== undefined)
      .map((name) => invalidField(unsafeDeleteOption, true, `cannot be set together with .${name}`)),
  ];
  if (errors.length > 0) throw invalidObject(optionsKind, '', errors);
}

/** @throws ApiError Invalid if the options ask for an unsafe delete, which this kind of `request` does not support. */
export function rejectUnsafeDelete(options: DeleteOptions, request: string): void {
  if (options[unsafeDeleteOption] === true)
    throw invalidObject(optionsKind, '', [invalidField(unsafeDeleteOption, true, `is not allowed with ${request}`)]);
}

/** Returns the requested propagation policy, from either `propagationPolicy` or the deprecated `orphanDependents`. */
export function askedPropagation({ propagationPolicy, orphanDependents }: DeleteOptions): string | undefined {
  if (orphanDependents === undefined) return propagationPolicy;
  return orphanDependents ? 'Orphan' : 'Background';
}

const orphanFinalizer = 'orphan';
const foregroundFinalizer = 'foregroundDeletion';
/**
 * Maximum grace period, in seconds: about 292 years, the longest duration that Go clients can represent. A much longer
 * period would give a `deletionTimestamp` that clients cannot parse.
 */
const graceMaxSeconds = 9_223_372_036;

type WithSpecFinalizers = KubeObject & { readonly spec?: { readonly finalizers?: readonly string[] } };

/** Returns true if finalizers block the removal of the object. For a Namespace, `spec.finalizers` count as well. */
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

/** Returns true if a terminating object can be removed now, because it has no finalizers and no grace period left. */
export function isOver(object: KubeObject): boolean {
  return isTerminating(object) && !isHeld(object) && (object.metadata.deletionGracePeriodSeconds ?? 0) === 0;
}

/**
 * Returns true if the object in the response to a delete still exists, because it is terminating but has not been
 * removed yet.
 */
export function livesOn(object: KubeObject): boolean {
  return isTerminating(object) && !isOver(object);
}

export type Deletion = { readonly type: 'delete' | 'keep' | 'put'; readonly object: KubeObject };

/**
 * Decides whether a delete request removes an object immediately or only marks it as terminating.
 * @throws ApiError Invalid if the options are invalid.
 */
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
  // For a kind with graceful deletion, such as Pod, the returned object has a `deletionTimestamp` even if it is removed
  // immediately.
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

/**
 * Applies a repeated delete to a terminating object. It can only shorten the grace period, which is still counted from
 * the first delete.
 */
function shortened(object: KubeObject, graceSeconds: number, requested: number | undefined, nowMs: number): KubeObject {
  const { deletionTimestamp = '', deletionGracePeriodSeconds: left = 0 } = object.metadata;
  if (requested === undefined && graceSeconds !== 0) return object;
  if (graceSeconds >= left) return object;
  const endMs = Date.parse(deletionTimestamp);
  const soonerMs = endMs - (left - graceSeconds) * 1000;
  // `deletionTimestamp` is never moved into the past, and is left unchanged if it has already passed, because quota
  // usage of terminating pods is computed from it.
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

/**
 * Returns the finalizers of an object after a delete. The propagation policy determines the `orphan` and
 * `foregroundDeletion` finalizers, and all others are kept.
 */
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
      // The request has no propagation policy. An existing `orphan` or `foregroundDeletion` finalizer then takes
      // precedence over the kind's default policy.
      return dependents === 'orphaned' && others.length === finalizers.length
        ? [...others, orphanFinalizer]
        : finalizers;
  }
}
