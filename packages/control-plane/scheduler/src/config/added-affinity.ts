/**
 * The schema for the `addedAffinity` argument of the NodeAffinity plugin. It is a node affinity, in the same format as
 * in a pod spec, that applies to every pod of a profile.
 */
import type { NodeAffinity } from '@flotilla/api';
import { type Schema, integer, list, mapping, oneOf, optional, text } from '@flotilla/base/schema';

const most = 10_000;

const requirements = (key: Schema<string>) =>
  optional(
    list(
      mapping({
        key,
        operator: oneOf(['In', 'NotIn', 'Exists', 'DoesNotExist', 'Gt', 'Lt']),
        values: optional(list(text(/^/, 'a text'), { min: 0, max: most }), []),
      }),
      { min: 0, max: most },
    ),
    [],
  );

const term = mapping({
  matchExpressions: requirements(text(/./, 'a label key')),
  matchFields: requirements(oneOf(['metadata.name'])),
});

export const addedAffinity: Schema<NodeAffinity | undefined> = optional(
  mapping({
    requiredDuringSchedulingIgnoredDuringExecution: optional(
      mapping({ nodeSelectorTerms: list(term, { min: 1, max: most }) }),
    ),
    preferredDuringSchedulingIgnoredDuringExecution: optional(
      list(mapping({ weight: integer(1, 100), preference: term }), { min: 0, max: most }),
      [],
    ),
  }),
);
