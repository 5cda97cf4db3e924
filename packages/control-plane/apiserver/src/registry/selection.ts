/** Compiles the label and field selectors of a list or watch into one predicate on cached objects. */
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

export interface Selection extends Required<IndexedValues> {
  readonly selects: Selects;
  /**
   * The part of the selector that can be evaluated only after a webhook has converted the object. Undefined if
   * `selects` covers the whole selector.
   */
  readonly selectsConverted: Selects | undefined;
  /** Whether every object is selected. */
  readonly isEverything: boolean;
}

/**
 * Maximum combined length of the selectors. It is limited because every object is tested against them. A URL cannot be
 * longer anyway, but a gRPC message could.
 */
const selectorMaxLength = 16 * 1024;

/**
 * Parses and compiles the selectors of a list or watch.
 * @throws ApiError BadRequest if a selector is malformed or too long, or uses a field that the kind does not support.
 */
export function parseSelection(kind: Kind, labelSelector: string, fieldSelector: string): Selection {
  if (labelSelector.length + fieldSelector.length > selectorMaxLength) {
    throw badRequest(`selectors must be no more than ${selectorMaxLength} characters`);
  }
  const labels: LabelRequirements = parseLabelSelector(labelSelector);
  const fields: FieldRequirements = parseFieldSelector(fieldSelector, kind);
  // With webhook conversion, fields outside `metadata` must be matched after conversion. The cache holds the storage
  // version, in which a field may have a different path or format.
  const converted =
    kind.conversion?.strategy === 'Webhook' ? fields.filter(({ label }) => !label.startsWith('metadata.')) : [];
  const stored = fields.filter((field) => !converted.includes(field));
  const required = (field: string) => stored.find(({ label, equal }) => label === field && equal)?.value;
  return {
    isEverything: labels.length === 0 && fields.length === 0,
    labels,
    name: required('metadata.name'),
    nodeName: required('spec.nodeName') || undefined,
    selects: (version) => fieldsMatch(stored, version) && matchesLabels(labels, version.labels),
    selectsConverted: converted.length > 0 ? (version) => fieldsMatch(converted, version) : undefined,
  };
}

function fieldsMatch(requirements: FieldRequirements, version: Version): boolean {
  return requirements.every(({ label, equal, value }) => (version.fields[label] === value) === equal);
}
