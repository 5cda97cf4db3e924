/** Defines the RuntimeClass kind, which selects the container runtime for a pod. */
import { ageColumn, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, duplicateField } from '../../field-error.ts';
import type { RuntimeClass } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { validateOverhead } from '../../pod/validation/resources.ts';
import { validateTolerations } from '../../pod/validation/scheduling.ts';
import { checkEach, requireFormat, findRepeatedIndexes } from '../../validation/checks.ts';
import { changeErrors } from '../../validation/declared.ts';
import { validateLabels } from '../../validation/metadata.ts';
import { dnsLabelProblems, dnsSubdomainProblems } from '../../validation/names.ts';

function validateClass({ handler, overhead, scheduling }: RuntimeClass): readonly FieldError[] {
  const { nodeSelector, tolerations } = scheduling ?? {};
  const again = findRepeatedIndexes(tolerations, ({ key, operator, value, effect }) =>
    JSON.stringify([key, operator, value, effect]),
  );
  return [
    ...requireFormat('handler', handler, dnsLabelProblems),
    ...validateOverhead(overhead?.podFixed, 'overhead'),
    ...validateLabels(nodeSelector, 'scheduling.nodeSelector'),
    ...validateTolerations(tolerations, 'scheduling.tolerations'),
    ...checkEach(tolerations, 'scheduling.tolerations', (toleration, path, index) =>
      again.has(index) ? [duplicateField(path, toleration)] : [],
    ),
  ];
}

export const runtimeClasses = defineKind<RuntimeClass>({
  group: 'node.k8s.io',
  version: 'v1',
  kind: 'RuntimeClass',
  plural: 'runtimeclasses',
  namespaced: false,
  model: loadModel('node/v1', 'RuntimeClass'),
  nameRule: dnsSubdomainProblems,
  takesPlainFinalizers: true,
  columns: [
    nameColumn,
    textColumn(
      { name: 'Handler', description: 'The name of the runtime handler on the node.' },
      ({ handler }) => handler,
    ),
    ageColumn,
  ],
  validate: validateClass,
  validateUpdate: (object, old) => [...validateClass(object), ...changeErrors('handler', object.handler, old.handler)],
  strategy: { allowCreateOnUpdate: true, allowUnconditionalUpdate: false },
});
