/** Computes the managers of fields after a write. */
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

/** Whether a request states the fields that its manager wants (server-side apply). */
export function isApply({ operation, contentType }: Pick<WriteRequest, 'operation' | 'contentType'>): boolean {
  return operation === 'patch' && contentType.split(';')[0]?.trim() === applyPatchType;
}

export function requestWriter(request: WriteRequest, nowMs: number): Writer {
  const { fieldManager: name, target, subresource } = request;
  const operation = isApply(request) ? 'Apply' : 'Update';
  return { name, operation, apiVersion: target.kind.apiVersion, subresource, time: timestamp(nowMs) };
}

/** Returns the fields that a write to an endpoint can't change. */
export function fieldsResetByEndpoint({ target, subresource }: WriteRequest): readonly (readonly string[])[] {
  const { subresources, strategy } = target.kind.resource;
  const rules = subresources.find(({ name }) => name === subresource)?.part?.rules;
  if (typeof rules === 'object') return rules.keeps ?? [];
  const hasStatus = subresources.some(({ name }) => name === 'status');
  if (!hasStatus) return [];
  if (subresource !== 'status') return [['status'], ...(strategy.updateKeeps ?? [])];
  if (strategy.statusOwnsSpec) return [];
  return [['spec'], ...(target.kind.conversion ? [['metadata']] : (strategy.statusKeeps ?? []))];
}

/**
 * @param sent what the caller wants; that of an apply has its managers already.
 * @param object the whole object with it, as it is to be stored, with its defaults.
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
  // No write to a subresource can set them.
  const managers = managersOfWrite(live, request.subresource === '' ? sent : undefined);
  // An object that was stored without managers gets some when it is first applied.
  if (live && managers.length === 0) return undefined;
  // An object whose values don't have the types of its schema can't give its fields to owners. Built-in kinds always have them.
  const place = rootPlace(kind);
  const isUntyped = (one: KubeObject | undefined): boolean =>
    kind.conversion !== undefined && typedProblem(place, one, { allowDuplicates: true }) !== undefined;
  if (isUntyped(object) || isUntyped(live)) return live?.metadata.managedFields;
  yield;
  const write = { kind, live, writer: requestWriter(request, nowMs), resetFields: fieldsResetByEndpoint(request) };
  try {
    const { managedFields } = (yield* trackInSteps(write, kind.fromStored(object), managers)).metadata;
    // A Scale leaves out 0 replicas, so Kubernetes sees the field removed: the next apply scales up again without a conflict.
    const isScaledToZero = request.subresource === 'scale' && !(sent as Scale).spec.replicas;
    if (!isScaledToZero) return managedFields;
    const others = managedFields?.filter(
      ({ manager, subresource }) => manager !== request.fieldManager || subresource !== 'scale',
    );
    return others?.length ? others : undefined;
  } catch (error) {
    // The conversion webhook has failed. An update in the stored version still works, such as the removal of a finalizer.
    if (error instanceof ApiError) return live?.metadata.managedFields;
    throw error;
  }
}
