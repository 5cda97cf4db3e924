/**
 * Defines the ControllerRevision kind, which stores one revision of the pod template of a StatefulSet or DaemonSet. Its
 * `data` is immutable.
 */
import { ageColumn, integerColumn, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { requiredField } from '../../field-error.ts';
import type { ControllerRevision } from '../../object.ts';
import { controllerOf } from '../../owner.ts';
import { loadModel } from '../../schema/model-of.ts';
import { nonNegative } from '../../validation/checks.ts';
import { checkImmutable } from '../../validation/metadata.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';

export const controllerRevisions = defineKind<ControllerRevision>({
  group: 'apps',
  version: 'v1',
  kind: 'ControllerRevision',
  plural: 'controllerrevisions',
  namespaced: true,
  model: loadModel('apps/v1', 'ControllerRevision'),
  nameRule: dnsSubdomainProblems,
  columns: [
    nameColumn,
    textColumn({ name: 'Controller', description: 'The controller that owns the revision.' }, (object) => {
      const owner = controllerOf(object);
      return owner ? `${owner.kind.toLowerCase()}.${owner.apiVersion.split('/')[0]}/${owner.name}` : '<none>';
    }),
    integerColumn(
      { name: 'Revision', description: "The revision's number in its controller's history." },
      ({ revision }) => revision,
    ),
    ageColumn,
  ],
  validate: ({ data, revision }) => [
    ...nonNegative('revision', revision),
    ...(data === undefined || data === null ? [requiredField('data', 'data is mandatory')] : []),
    ...(Array.isArray(data) || ['string', 'number', 'boolean'].includes(typeof data)
      ? [requiredField('data', 'data must be a valid JSON object')]
      : []),
  ],
  validateUpdate: (object, old) => [
    ...nonNegative('revision', object.revision),
    ...checkImmutable('data', object.data, old.data),
  ],
});
