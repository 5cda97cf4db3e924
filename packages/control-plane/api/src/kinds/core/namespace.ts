/**
 * Defines the Namespace kind. A deleted Namespace stays in the phase Terminating until its `spec.finalizers` is empty.
 * Only the `finalize` subresource can remove those finalizers.
 */
import type { KubeObject, Namespace } from '../../object.ts';
import type { Part } from '../../resource.ts';
import { loadModel } from '../../schema/model-of.ts';
import { ageColumn, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { invalidField, type FieldError } from '../../field-error.ts';
import { finalizerErrors } from '../../validation/metadata.ts';
import { dnsLabelProblems } from '../../validation/names.ts';

type Finalizable = KubeObject & { readonly spec?: { readonly finalizers?: readonly string[] } };

/** The `finalize` subresource updates only `spec.finalizers`. */
const finalizePart: Part = {
  view: (stored) => stored,
  merged: (sent, stored) => {
    const { finalizers } = (sent as Finalizable).spec ?? {};
    const { spec } = stored as Finalizable;
    return { ...stored, spec: { ...spec, finalizers } } as KubeObject;
  },
  rules: 'none',
};

/** The finalizer that keeps a deleted Namespace until all objects in it have been removed. */
export const namespaceFinalizer = 'kubernetes';
const nameLabel = 'kubernetes.io/metadata.name';

/** Checks that a Namespace's phase is Terminating if it has a `deletionTimestamp`, and Active otherwise. */
function validateStatus({ status }: Namespace, { metadata }: Namespace): readonly FieldError[] {
  const [phase, text] =
    metadata.deletionTimestamp === undefined ? ['Active', 'is empty'] : ['Terminating', 'is not empty'];
  return status?.phase === phase
    ? []
    : [invalidField('status.Phase', status?.phase, `may only be '${phase}' if \`deletionTimestamp\` ${text}`)];
}

/**
 * Sets the `kubernetes.io/metadata.name` label to the Namespace's name. Namespace selectors rely on this label, so no
 * write may give it a different value.
 */
function withNameLabel(object: Namespace): Namespace {
  const { name, labels } = object.metadata;
  return name === ''
    ? object
    : { ...object, metadata: { ...object.metadata, labels: { ...labels, [nameLabel]: name } } };
}

export const namespaces = defineKind<Namespace>({
  group: '',
  version: 'v1',
  kind: 'Namespace',
  plural: 'namespaces',
  shortNames: ['ns'],
  namespaced: false,
  // Namespaces support all verbs except deletecollection.
  verbs: ['create', 'delete', 'get', 'list', 'patch', 'update', 'watch'],
  model: loadModel('core/v1', 'Namespace'),
  nameRule: dnsLabelProblems,
  subresources: [
    {
      name: 'finalize',
      responseKind: { group: '', version: 'v1', kind: 'Namespace' },
      verbs: ['update'],
      model: loadModel('core/v1', 'Namespace'),
      part: finalizePart,
    },
  ],
  fieldSelectors: { 'status.phase': ({ status }) => status?.phase ?? '', name: ({ metadata }) => metadata.name },
  columns: [
    nameColumn,
    textColumn(
      { name: 'Status', description: 'Active, or Terminating while the contents of the namespace are being deleted.' },
      ({ status }) => status?.phase ?? '',
    ),
    ageColumn,
  ],
  statusDefaults: (object) => ({
    ...withNameLabel(object),
    status: { ...object.status, phase: object.status?.phase ?? 'Active' },
  }),
  validate: ({ spec }) => (spec.finalizers ?? []).flatMap((name) => finalizerErrors('spec.finalizers', name)),
  validateUpdate: () => [],
  validateStatusUpdate: validateStatus,
  strategy: {
    deleteAnswer: 'object',
    prepareForCreate: (object) => {
      const { finalizers: given = [] } = object.spec;
      const finalizers = given.includes(namespaceFinalizer) ? given : [...given, namespaceFinalizer];
      return { ...object, spec: { finalizers }, status: { phase: 'Active' } };
    },
    // An ordinary update keeps the old spec, because `spec.finalizers` can be changed only through the `finalize`
    // subresource.
    prepareForUpdate: (object, { spec }) => ({ ...object, spec }),
    prepareForStatusUpdate: withNameLabel,
  },
});
