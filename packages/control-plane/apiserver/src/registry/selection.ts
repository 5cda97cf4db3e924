/** The selectors of a list or watch, compiled to one function over cached versions. */
import {
  type FieldRequirements,
  type Kind,
  type LabelRequirements,
  badRequest,
  matchesLabels,
  parseFieldSelector,
  parseLabelSelector,
} from '@flotilla/api';
import type { Selects } from '../cache/cache-event.ts';
import type { IndexedValues } from '../cache/indexes.ts';
import type { Version } from '../cache/version.ts';

export interface Selection extends IndexedValues {
  readonly selects: Selects;
  /** The rest of the selector, which holds for objects after a webhook has converted them; undefined when `selects` is all. */
  readonly selectsConverted: Selects | undefined;
  /** Whether every object is selected. */
  readonly isEverything: boolean;
}

/**
 * Every object is tested against the whole selector, so its length is limited. A URL cannot hold a longer one, but a
 * gRPC message could.
 */
const selectorMaxLength = 16 * 1024;

/** @throws ApiError BadRequest on bad syntax, on field labels that the kind does not know, and on selectors that are too long. */
export function parseSelection(kind: Kind, labelSelector: string, fieldSelector: string): Selection {
  if (labelSelector.length + fieldSelector.length > selectorMaxLength) {
    throw badRequest(`selectors must be no more than ${selectorMaxLength} characters`);
  }
  const labels: LabelRequirements = parseLabelSelector(labelSelector);
  const fields: FieldRequirements = parseFieldSelector(fieldSelector, kind);
  // The cache has objects in their stored version, where a field may have another place or form.
  const converted =
    kind.conversion?.strategy === 'Webhook' ? fields.filter(({ label }) => !label.startsWith('metadata.')) : [];
  const stored = fields.filter((field) => !converted.includes(field));
  const required = (field: string) => stored.find(({ label, equal }) => label === field && equal)?.value;
  return {
    isEverything: labels.length === 0 && fields.length === 0,
    name: required('metadata.name'),
    nodeName: required('spec.nodeName') || undefined,
    selects: (version) => fieldsMatch(stored, version) && matchesLabels(labels, version.labels),
    selectsConverted: converted.length > 0 ? (version) => fieldsMatch(converted, version) : undefined,
  };
}

function fieldsMatch(requirements: FieldRequirements, version: Version): boolean {
  return requirements.every(({ label, equal, value }) => (version.fields[label] === value) === equal);
}
