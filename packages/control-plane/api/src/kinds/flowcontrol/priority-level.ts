/**
 * Defines the PriorityLevelConfiguration kind, which sets how many API requests of one priority level run concurrently,
 * and whether excess requests are queued or rejected.
 */
import { ageColumn, nameColumn, none, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, forbidden, invalidField, requiredField, notSupported } from '../../field-error.ts';
import type { Cell, Column } from '../../kind.ts';
import type { flowcontrolV1 as v1 } from '../../object.ts';
import { whenFieldChanged, withOldMetadata } from '../../object-rules.ts';
import { withDefaults } from '../../pod/pod-defaults.ts';
import { loadModel } from '../../schema/model-of.ts';
import { checkRange } from '../../validation/checks.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import { flowConditionErrors } from './flow-schema.ts';

type Level = v1.PriorityLevelConfiguration;

const queuesMax = 10_000_000;
/** Number of hash bits available to shuffle sharding, which picks a subset of the queues (a "hand") for each flow. */
const hashBits = 60;

function atLeast(field: string, value: number | undefined, min: 0 | 1): readonly FieldError[] {
  if (value === undefined || value >= min) return [];
  return [invalidField(field, value, min === 1 ? 'must be positive' : 'must be a non-negative integer')];
}

function handErrors({ queues, handSize }: v1.QueuingConfiguration, path: string): readonly FieldError[] {
  if (handSize <= 0) return [invalidField(path, handSize, 'must be positive')];
  if (handSize > queues) return [invalidField(path, handSize, `should not be greater than queues (${queues})`)];
  if (Math.ceil(Math.log2(queues) * handSize) <= hashBits) return [];
  const detail = `required entropy bits of deckSize ${queues} and handSize ${handSize} should not be greater than ${hashBits}`;
  return [invalidField(path, handSize, detail)];
}

function responseErrors({ type, queuing }: v1.LimitResponse, path: string): readonly FieldError[] {
  const at = `${path}.queuing`;
  switch (type) {
    case 'Reject':
      return queuing ? [forbidden(at, '')] : [];
    case 'Queue':
      if (!queuing) return [requiredField(at)];
      return [
        ...atLeast(`${at}.queueLengthLimit`, queuing.queueLengthLimit, 1),
        ...atLeast(`${at}.queues`, queuing.queues, 1),
        ...(queuing.queues > queuesMax
          ? [invalidField(`${at}.queues`, queuing.queues, `must not be greater than ${queuesMax}`)]
          : []),
        ...handErrors(queuing, `${at}.handSize`),
      ];
    default:
      return [notSupported(`${path}.type`, type, ['Queue', 'Reject'])];
  }
}

function limitedErrors(limited: v1.LimitedPriorityLevelConfiguration): readonly FieldError[] {
  const path = 'spec.limited';
  const { borrowingLimitPercent: borrowed = 0 } = limited;
  return [
    ...atLeast(`${path}.nominalConcurrencyShares`, limited.nominalConcurrencyShares, 0),
    ...checkRange(`${path}.lendablePercent`, limited.lendablePercent, { min: 0, max: 100 }),
    ...(borrowed < 0
      ? [invalidField(`${path}.borrowingLimitPercent`, borrowed, 'if specified, must be a non-negative integer')]
      : []),
    ...responseErrors(limited.limitResponse ?? { type: '' }, `${path}.limitResponse`),
  ];
}

function validateLevel({ metadata, spec }: Level): readonly FieldError[] {
  const { type, limited, exempt } = spec;
  const isMisnamed = (metadata.name === 'exempt') !== (type === 'Exempt');
  const named = isMisnamed
    ? [invalidField('spec.type', type, "must be 'Exempt' if and only if `name` is 'exempt'")]
    : [];
  switch (type) {
    case 'Exempt':
      return [
        ...named,
        ...(limited ? [forbidden('spec.limited', '')] : []),
        ...atLeast('spec.exempt.nominalConcurrencyShares', exempt?.nominalConcurrencyShares, 0),
        ...checkRange('spec.exempt.lendablePercent', exempt?.lendablePercent, { min: 0, max: 100 }),
      ];
    case 'Limited':
      return [
        ...named,
        ...(exempt ? [forbidden('spec.exempt', '')] : []),
        ...(limited ? limitedErrors(limited) : [requiredField('spec.limited')]),
      ];
    default:
      return [
        ...named,
        notSupported('spec.type', type, ['Exempt', 'Limited']),
        ...(limited ? [forbidden('spec.limited', '')] : []),
        ...(exempt ? [forbidden('spec.exempt', '')] : []),
      ];
  }
}

function defaultLimited(limited: v1.LimitedPriorityLevelConfiguration): v1.LimitedPriorityLevelConfiguration {
  const { limitResponse } = limited;
  const defaulted = withDefaults({ nominalConcurrencyShares: 30, lendablePercent: 0 }, limited);
  if (!limitResponse?.queuing) return defaulted;
  const { queues, handSize, queueLengthLimit } = limitResponse.queuing;
  const filled = { queues: queues || 64, handSize: handSize || 8, queueLengthLimit: queueLengthLimit || 50 };
  return { ...defaulted, limitResponse: { ...limitResponse, queuing: filled } };
}

function defaultLevel(object: Level): Level {
  const { limited, exempt } = object.spec;
  return {
    ...object,
    spec: {
      ...object.spec,
      ...(limited && { limited: defaultLimited(limited) }),
      ...(exempt && { exempt: withDefaults({ nominalConcurrencyShares: 0, lendablePercent: 0 }, exempt) }),
    },
  };
}

function limitColumn(
  name: string,
  description: string,
  cell: (spec: Level['spec']) => Cell | undefined,
): Column<Level> {
  return textColumn({ name, description }, ({ spec }) => cell(spec) ?? none);
}

export const priorityLevelConfigurations = defineKind<Level>({
  group: 'flowcontrol.apiserver.k8s.io',
  version: 'v1',
  kind: 'PriorityLevelConfiguration',
  plural: 'prioritylevelconfigurations',
  namespaced: false,
  model: loadModel('flowcontrol/v1', 'PriorityLevelConfiguration'),
  nameRule: dnsSubdomainProblems,
  columns: [
    nameColumn,
    textColumn(
      { name: 'Type', description: 'Whether the priority level is Limited or Exempt.' },
      ({ spec }) => spec.type,
    ),
    limitColumn(
      'NominalConcurrencyShares',
      'The share of the concurrency limit of the API server that this priority level gets.',
      ({ limited, exempt }) => (limited ?? exempt)?.nominalConcurrencyShares,
    ),
    limitColumn(
      'Queues',
      'The number of queues of this priority level.',
      ({ limited }) => limited?.limitResponse?.queuing?.queues,
    ),
    limitColumn(
      'HandSize',
      'The number of queues that shuffle sharding assigns to each flow.',
      ({ limited }) => limited?.limitResponse?.queuing?.handSize,
    ),
    limitColumn(
      'QueueLengthLimit',
      'The maximum number of requests that may wait in one queue.',
      ({ limited }) => limited?.limitResponse?.queuing?.queueLengthLimit,
    ),
    ageColumn,
  ],
  defaults: defaultLevel,
  validate: validateLevel,
  validateStatusUpdate: ({ status }) => flowConditionErrors(status?.conditions),
  raisesGeneration: whenFieldChanged('spec'),
  strategy: { statusKeeps: [['metadata']], prepareForStatusUpdate: withOldMetadata },
});
