/** Computes the `metadata.managedFields` of an object after a write. */
import { managersOfWrite, trackInSteps } from '../apply/managed-fields.ts';
import type { Writer } from '../apply/managers.ts';
import { rootPlace } from '../apply/shape.ts';
import { typedProblem } from '../apply/typed-errors.ts';
import type { KubeObject, Scale } from '../object.ts';
import { applyPatchType } from '../patch/patch-object.ts';
import { ApiError } from '../status.ts';
import type { Steps } from '../steps.ts';
import { timestamp } from '../units/time.ts';
import type { WriteRequest } from './object-write.ts';

/** Returns true if the request is a server-side apply. */
export function isApply({ operation, contentType }: Pick<WriteRequest, 'operation' | 'contentType'>): boolean {
  return operation === 'patch' && contentType.split(';')[0]?.trim() === applyPatchType;
}

export function requestWriter(request: WriteRequest, nowMs: number): Writer {
  const { fieldManager: name, target, subresource } = request;
  const operation = isApply(request) ? 'Apply' : 'Update';
  return { name, operation, apiVersion: target.kind.apiVersion, subresource, time: timestamp(nowMs) };
}

/** Returns the paths of the fields that a write to the requested resource or subresource cannot change. */
export function fieldsResetByEndpoint({ target, subresource }: WriteRequest): readonly (readonly string[])[] {
  const { subresources, strategy } = target.kind.resource;
  const rules = subresources.find(({ name }) => name === subresource)?.part?.rules;
  if (typeof rules === 'object') return rules.keeps ?? [];
  const hasStatus = subresources.some(({ name }) => name === 'status');
  if (!hasStatus) return strategy.updateKeeps ?? [];
  if (subresource !== 'status') return [['status'], ...(strategy.updateKeeps ?? [])];
  return [['spec'], ...(target.kind.conversion ? [['metadata']] : (strategy.statusKeeps ?? []))];
}

/**
 * Returns the `managedFields` that an object has after a write.
 * @param sent the desired object of the request. For a server-side apply, it already has the final `managedFields`.
 * @param object the complete, defaulted object that will be stored.
 */
export function* managedFieldsAfter(
  request: WriteRequest,
  {
    stored,
    sent,
    object,
    nowMs,
  }: {
    readonly stored: KubeObject | undefined;
    readonly sent: KubeObject;
    readonly object: KubeObject;
    readonly nowMs: number;
  },
): Steps<KubeObject['metadata']['managedFields']> {
  if (isApply(request)) return sent.metadata.managedFields;
  const { kind } = request.target;
  const live = stored && kind.fromStored(stored);
  // A write to a subresource cannot set `managedFields`, so the entries that it sent are ignored.
  const managers = managersOfWrite(live, request.subresource === '' ? sent : undefined);
  // If an existing object has no `managedFields`, field ownership is not tracked until its first server-side apply.
  if (live && managers.length === 0) return undefined;
  // Field ownership cannot be computed for a custom resource whose values do not match its schema, so Kubernetes
  // drops its `managedFields`. Built-in objects always match their schema.
  const place = rootPlace(kind);
  const isUntyped = (one: KubeObject | undefined): boolean =>
    kind.conversion !== undefined && typedProblem(place, one, { allowDuplicates: true }) !== undefined;
  if (isUntyped(object) || isUntyped(live)) return undefined;
  yield;
  const write = { kind, live, writer: requestWriter(request, nowMs), resetFields: fieldsResetByEndpoint(request) };
  try {
    const { managedFields } = (yield* trackInSteps(write, kind.fromStored(object), managers)).metadata;
    // A Scale omits `replicas` when it is 0, so Kubernetes treats scaling to zero as removing the field. The writer
    // then does not own the field, and the next apply can scale up without a conflict.
    const isScaledToZero = request.subresource === 'scale' && !(sent as Scale).spec.replicas;
    if (!isScaledToZero) return managedFields;
    const others = managedFields?.filter(
      ({ manager, subresource }) => manager !== request.fieldManager || subresource !== 'scale',
    );
    return others?.length ? others : undefined;
  } catch (error) {
    // An ApiError here means that the conversion webhook failed. The old `managedFields` are kept so that an update in
    // the storage version, such as removing a finalizer, still succeeds.
    if (error instanceof ApiError) return live?.metadata.managedFields;
    throw error;
  }
}
