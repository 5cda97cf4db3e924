/** Defines the DaemonSet kind, which runs one pod on every eligible node. */
import { ageColumn, integerColumn, labelsText, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, invalidField, requiredField, notSupported } from '../../field-error.ts';
import { parsePercent } from '../../units/int-or-percent.ts';
import type { DaemonSet, DaemonSetUpdateStrategy, RollingUpdateDaemonSet } from '../../object.ts';
import { whenFieldChanged, deepEqual } from '../../object-rules.ts';
import { templateColumns } from '../../pod/pod-columns.ts';
import { defaultPodTemplate, withDefaults } from '../../pod/pod-defaults.ts';
import { validateWorkloadTemplate } from '../../pod/validation/template.ts';
import { type Codec, compiledCodec } from '../../schema/codec.ts';
import { loadModel } from '../../schema/model-of.ts';
import { undecodableError } from '../../schema/scalar.ts';
import { atMostAll, countOrPercent, nonNegative } from '../../validation/checks.ts';
import { checkImmutable } from '../../validation/metadata.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import { collisionErrors } from './replica-counts.ts';
import { workloadWarnings } from '../../pod/warnings.ts';

/**
 * The deprecated annotation that counts the changes of a DaemonSet's pod template. Clients relied on this counter
 * before `observedGeneration` existed.
 */
const templateGeneration = 'deprecated.daemonset.template.generation';

function withTemplateGeneration(object: DaemonSet, generation: number): DaemonSet {
  const annotations = { ...object.metadata.annotations, [templateGeneration]: String(generation) };
  return { ...object, metadata: { ...object.metadata, annotations } };
}

function templateGenerationOf({ metadata }: DaemonSet): number {
  const given = Number(metadata.annotations?.[templateGeneration]);
  return Number.isSafeInteger(given) && given > 0 ? given : 1;
}

const model = loadModel('apps/v1', 'DaemonSet');
const plainCodec = compiledCodec(model);

/**
 * The DaemonSet codec. It rejects a template generation annotation that is not an integer, because Kubernetes parses
 * that annotation while decoding.
 */
const codec: Codec<DaemonSet> = {
  ...plainCodec,
  decode(value) {
    const decoded = plainCodec.decode(value);
    const given = decoded.object.metadata.annotations?.[templateGeneration] ?? '0';
    if (/^[+-]?\d+$/u.test(given)) return decoded;
    throw undecodableError(`strconv.ParseInt: parsing ${JSON.stringify(given)}: invalid syntax`);
  },
};

function countTemplates(object: DaemonSet, old: DaemonSet): DaemonSet {
  const before = templateGenerationOf(old);
  return withTemplateGeneration(object, deepEqual(object.spec.template, old.spec.template) ? before : before + 1);
}

function defaultStrategy({ type = 'RollingUpdate', rollingUpdate }: DaemonSetUpdateStrategy): DaemonSetUpdateStrategy {
  if (type !== 'RollingUpdate') return { type, ...(rollingUpdate && { rollingUpdate }) };
  return { type, rollingUpdate: withDefaults({ maxUnavailable: 1, maxSurge: 0 }, rollingUpdate ?? {}) };
}

function validateRollingUpdate(
  { maxUnavailable = 0, maxSurge = 0 }: RollingUpdateDaemonSet,
  path: string,
): readonly FieldError[] {
  const isNone = (value: number | string): boolean => value === 0 || parsePercent(value) === 0;
  const [stays, swells] = [isNone(maxUnavailable), !isNone(maxSurge)];
  return [
    ...countOrPercent(`${path}.maxUnavailable`, maxUnavailable),
    ...countOrPercent(`${path}.maxSurge`, maxSurge),
    ...atMostAll(`${path}.maxUnavailable`, maxUnavailable),
    ...atMostAll(`${path}.maxSurge`, maxSurge),
    ...(stays && !swells ? [requiredField(`${path}.maxUnavailable`, 'cannot be 0 when maxSurge is 0')] : []),
    ...(!stays && swells
      ? [invalidField(`${path}.maxSurge`, maxSurge, 'may not be set when maxUnavailable is non-zero')]
      : []),
  ];
}

function validateStrategy({ type = '', rollingUpdate }: DaemonSetUpdateStrategy, path: string): readonly FieldError[] {
  if (type === 'OnDelete') return [];
  // The error shows the value with Go's field names, as Kubernetes prints it.
  const shown = { Type: type, RollingUpdate: null };
  if (type !== 'RollingUpdate') return [notSupported(path, shown, ['RollingUpdate', 'OnDelete'])];
  return rollingUpdate
    ? validateRollingUpdate(rollingUpdate, `${path}.rollingUpdate`)
    : [requiredField(`${path}.rollingUpdate`)];
}

function validateDaemonSet({ spec }: DaemonSet): readonly FieldError[] {
  return [
    ...validateWorkloadTemplate(spec, 'spec', 'DaemonSet'),
    ...nonNegative('spec.minReadySeconds', spec.minReadySeconds),
    ...validateStrategy(spec.updateStrategy ?? {}, 'spec.updateStrategy'),
    ...nonNegative('spec.revisionHistoryLimit', spec.revisionHistoryLimit),
  ];
}

const counts = [
  'currentNumberScheduled',
  'numberMisscheduled',
  'desiredNumberScheduled',
  'numberReady',
  'updatedNumberScheduled',
  'numberAvailable',
  'numberUnavailable',
  'observedGeneration',
  'collisionCount',
] as const;

export const daemonSets = defineKind<DaemonSet>({
  group: 'apps',
  version: 'v1',
  kind: 'DaemonSet',
  plural: 'daemonsets',
  shortNames: ['ds'],
  categories: ['all'],
  namespaced: true,
  model,
  codec,
  nameRule: dnsSubdomainProblems,
  checksNameOnCreateOnly: true,
  columns: [
    nameColumn,
    integerColumn(
      { name: 'Desired', description: 'The number of nodes that should run the daemon pod.' },
      ({ status }) => status?.desiredNumberScheduled ?? 0,
    ),
    integerColumn(
      { name: 'Current', description: 'The number of nodes that should run the daemon pod and do run it.' },
      ({ status }) => status?.currentNumberScheduled ?? 0,
    ),
    integerColumn(
      { name: 'Ready', description: 'The number of nodes on which the daemon pod is ready.' },
      ({ status }) => status?.numberReady ?? 0,
    ),
    integerColumn(
      { name: 'Up-to-date', description: 'The number of nodes that run the daemon pod from the latest template.' },
      ({ status }) => status?.updatedNumberScheduled ?? 0,
    ),
    integerColumn(
      {
        name: 'Available',
        description: 'The number of nodes on which the daemon pod has been ready for minReadySeconds.',
      },
      ({ status }) => status?.numberAvailable ?? 0,
    ),
    textColumn(
      { name: 'Node Selector', description: 'The labels that a node must have to run the daemon pod.' },
      ({ spec }) => labelsText(spec.template.spec.nodeSelector),
    ),
    ageColumn,
    ...templateColumns<DaemonSet>(),
  ],
  defaults: (object) => ({
    ...object,
    spec: {
      ...withDefaults({ revisionHistoryLimit: 10 }, object.spec),
      updateStrategy: defaultStrategy(object.spec.updateStrategy ?? {}),
      template: defaultPodTemplate(object.spec.template),
    },
  }),
  // Kubernetes adds the template generation annotation before it updates `managedFields`, so the request's field
  // manager owns the annotation. A placeholder of 0 is added here for the same effect, and `strategy` below sets the
  // real value.
  statusDefaults: (object) =>
    object.metadata.annotations?.[templateGeneration] === undefined ? withTemplateGeneration(object, 0) : object,
  validate: validateDaemonSet,
  validateUpdate: (object, old) => [
    ...validateDaemonSet(object),
    ...checkImmutable('spec.selector', object.spec.selector, old.spec.selector),
  ],
  validateStatusUpdate: ({ status }, old) => [
    ...counts.flatMap((key) => nonNegative(`status.${key}`, status?.[key])),
    ...collisionErrors(status ?? {}, old.status ?? {}),
  ],
  warnings: workloadWarnings('spec.template', ({ spec }) => spec.template, { namesPods: false }),
  raisesGeneration: whenFieldChanged('spec'),
  strategy: {
    prepareForCreate: (object) => withTemplateGeneration(object, templateGenerationOf(object)),
    prepareForUpdate: countTemplates,
    prepareForStatusUpdate: countTemplates,
  },
});
