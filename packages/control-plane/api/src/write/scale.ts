/** The `scale` subresource, which exposes the replica count of any scalable kind as a Scale object. */
import { ageColumn, integerColumn, nameColumn } from '../columns.ts';
import type { KubeObject, LabelSelector, ReplicationController, Scale } from '../object.ts';
import type { Part, Subresource } from '../resource.ts';
import { loadModel } from '../schema/model-of.ts';
import { labelSelectorText, compileLabelSelector } from '../selector/label-selector.ts';

/** The fields that scalable kinds, such as Deployment and ReplicaSet, have in common. */
type Scalable = KubeObject & {
  readonly spec: { readonly replicas?: number; readonly selector?: LabelSelector };
  readonly status?: { readonly replicas?: number };
};

function scaleOf(object: KubeObject): Scale {
  const { metadata, spec, status } = object as Scalable;
  const { name, namespace, uid, resourceVersion, creationTimestamp } = metadata;
  // The selector of a ReplicationController is a plain map of labels.
  const selector =
    object.kind === 'ReplicationController'
      ? { matchLabels: (object as ReplicationController).spec.selector }
      : spec.selector;
  return {
    apiVersion: 'autoscaling/v1',
    kind: 'Scale',
    metadata: { name, namespace, uid, resourceVersion, creationTimestamp },
    spec: { replicas: spec.replicas ?? 0 },
    status: { replicas: status?.replicas ?? 0, selector: labelSelectorText(compileLabelSelector(selector)) },
  };
}

/**
 * Returns a function that converts an applied Scale into an applied configuration of the parent object.
 * @param steps the path of the replica count in the parent object.
 */
export function appliedReplicas(steps: readonly string[]): (configuration: unknown) => object {
  return (configuration) => {
    const replicas = (configuration as Partial<Scale>).spec?.replicas;
    if (typeof replicas !== 'number') return {};
    return steps.reduceRight<unknown>((inner, step) => ({ [step]: inner }), replicas) as object;
  };
}

const scalePart: Part = {
  view: scaleOf,
  appliedFields: appliedReplicas(['spec', 'replicas']),
  merged: (sent, stored) => {
    const { spec } = stored as Scalable;
    return { ...stored, spec: { ...spec, replicas: (sent as Scale).spec.replicas ?? 0 } } as KubeObject;
  },
  rules: 'object',
};

/** The `scale` subresource of a built-in kind. */
export const scaleSubresource: Subresource = {
  name: 'scale',
  responseKind: { group: 'autoscaling', version: 'v1', kind: 'Scale' },
  verbs: ['get', 'patch', 'update'],
  model: loadModel('autoscaling/v1', 'Scale'),
  columns: [
    nameColumn,
    integerColumn<Scale>(
      { name: 'Desired', description: 'The desired number of replicas.' },
      ({ spec }) => spec.replicas ?? 0,
    ),
    integerColumn<Scale>(
      { name: 'Available', description: 'The number of replicas that exist.' },
      ({ status }) => status?.replicas ?? 0,
    ),
    ageColumn,
  ],
  part: scalePart,
};
