/** Implements the `scale` subresource of custom resources. The CRD specifies which fields hold the replica counts. */
import { type JsonObject, isRecord, isJsonNumber, stringifyExactJson } from '@flotilla/base';
import { appliedReplicas, scaleSubresource } from '../../write/scale.ts';
import { type FieldError, invalidField } from '../../field-error.ts';
import type { CustomResourceSubresourceScale, KubeObject, Scale } from '../../object.ts';
import type { Part, Subresource } from '../../resource.ts';
import { badRequest, internalError } from '../../status.ts';
import { ownValue, scalarText } from '../json.ts';

/** Splits a path such as `.spec.replicas` into its field names. */
function stepsOf(path: string): readonly string[] {
  return path.replace(/^\./u, '').split('.');
}

function valueAt(object: KubeObject, path: string): unknown {
  return stepsOf(path).reduce<unknown>((value, step) => (isRecord(value) ? ownValue(value, step) : undefined), object);
}

function withValue(object: JsonObject, [step = '', ...steps]: readonly string[], value: unknown): JsonObject {
  const inner = ownValue(object, step);
  return { ...object, [step]: steps.length === 0 ? value : withValue(isRecord(inner) ? inner : {}, steps, value) };
}

const maxReplicas = 2 ** 31 - 1;
/**
 * The sentinel replica count in the Scale of an object whose replicas field is not set. As in Kubernetes, a patch of
 * the `scale` subresource is applied to a Scale with this count.
 */
const noReplicas = -(2 ** 31);

function countErrors(object: KubeObject, path: string): readonly FieldError[] {
  const value = valueAt(object, path);
  if (value === undefined) return [];
  if (!isJsonNumber(value) || !Number.isInteger(Number(value))) {
    const detail = `${path} accessor error: ${stringifyExactJson(value)} is of the type ${typeof value}, expected int64`;
    return [invalidField(path, 0, detail)];
  }
  if (value < 0) return [invalidField(path, value, 'should be a non-negative integer')];
  return value > maxReplicas ? [invalidField(path, value, `should be less than or equal to ${maxReplicas}`)] : [];
}

export function desiredCountErrors(
  object: KubeObject,
  scale: CustomResourceSubresourceScale | undefined,
): readonly FieldError[] {
  return scale ? countErrors(object, scale.specReplicasPath) : [];
}

export function reportedCountErrors(
  object: KubeObject,
  scale: CustomResourceSubresourceScale | undefined,
): readonly FieldError[] {
  if (!scale) return [];
  const { statusReplicasPath, labelSelectorPath = '' } = scale;
  const selector = labelSelectorPath === '' ? undefined : valueAt(object, labelSelectorPath);
  const isText = selector === undefined || typeof selector === 'string';
  const detail = `${labelSelectorPath} accessor error: ${stringifyExactJson(selector)} is of the type ${typeof selector}, expected string`;
  return [...countErrors(object, statusReplicasPath), ...(isText ? [] : [invalidField(labelSelectorPath, '', detail)])];
}

function scalePart({
  specReplicasPath,
  statusReplicasPath,
  labelSelectorPath = '',
}: CustomResourceSubresourceScale): Part {
  const draft = (object: KubeObject): Scale => {
    const { name, namespace, uid, resourceVersion, creationTimestamp } = object.metadata;
    const selector = labelSelectorPath === '' ? '' : scalarText(valueAt(object, labelSelectorPath));
    return {
      apiVersion: 'autoscaling/v1',
      kind: 'Scale',
      metadata: { name, namespace, uid, resourceVersion, creationTimestamp },
      spec: { replicas: Number(valueAt(object, specReplicasPath) ?? noReplicas) },
      status: { replicas: Number(valueAt(object, statusReplicasPath) ?? 0), ...(selector !== '' && { selector }) },
    };
  };
  const field = `the spec replicas field ${JSON.stringify(specReplicasPath)}`;
  return {
    rules: 'object',
    allowUnconditionalUpdate: true,
    appliedFields: appliedReplicas(stepsOf(specReplicasPath)),
    draft,
    view(object) {
      if (draft(object).spec.replicas === noReplicas) throw internalError(`${field} does not exist`);
      return draft(object);
    },
    merged(sent, stored) {
      // The default is needed because decoding omits a replica count of 0.
      const { replicas = 0 } = (sent as Scale).spec ?? {};
      if (replicas === noReplicas) throw badRequest(`${field} cannot be empty`);
      const { resourceVersion } = sent.metadata;
      const scaled = withValue({ ...stored }, stepsOf(specReplicasPath), replicas) as unknown as KubeObject;
      return { ...scaled, metadata: { ...stored.metadata, ...(resourceVersion !== undefined && { resourceVersion }) } };
    },
  };
}

export function customScale(scale: CustomResourceSubresourceScale): Subresource {
  return { ...scaleSubresource, part: scalePart(scale) };
}
