/**
 * Functions that describe a resource as seen through one served version: its verbs, subresources and table columns. The
 * file also orders API versions by priority.
 */
import { ageColumn, nameColumn } from './columns.ts';
import type { Column, Kind } from './kind.ts';
import type { Subresource } from './resource.ts';

/** Whether this kind is the storage version. */
function isStorageVersion(kind: Kind): boolean {
  return kind.resource.versions[0] === kind;
}

/** Returns true if the kind supports a verb on the given subresource. `subresource` is empty for the main resource. */
export function servesVerb(kind: Kind, subresource: string, verb: string): boolean {
  const { verbs, subresources } = kind.resource;
  const served = subresource === '' ? verbs : subresources.find(({ name }) => name === subresource)?.verbs;
  return served?.some((one) => one === verb) === true;
}

/**
 * Returns the subresources of a kind. A subresource that returns the object itself, such as `status`, is adapted to the
 * kind's version.
 */
export function servedSubresources(kind: Kind): readonly Subresource[] {
  const { subresources, versions } = kind.resource;
  const [stored] = versions;
  if (isStorageVersion(kind)) return subresources;
  const { group, version, model } = kind;
  return subresources.map((row) =>
    row.model !== undefined && row.model === stored?.model
      ? { ...row, model, responseKind: { group, version, kind: kind.kind } }
      : row,
  );
}

/**
 * Returns the table columns for the responses of a resource or subresource.
 * @param subresource the name of the subresource, or the empty string for the main resource.
 */
export function servedColumns(kind: Kind, subresource: string): readonly Column[] {
  const row = kind.resource.subresources.find(({ name }) => name === subresource);
  if (row?.columns) return row.columns;
  return !row || row.responseKind.kind === kind.kind ? kind.columns : [nameColumn, ageColumn];
}

const stages = ['alpha', 'beta', ''];

function rankOf(version: string): readonly [number, number, number] | undefined {
  const [, major, stage = '', minor = '0'] = /^v(\d+)(?:(alpha|beta)(\d+))?$/u.exec(version) ?? [];
  return major === undefined ? undefined : [stages.indexOf(stage), Number(major), Number(minor)];
}

/**
 * Compares API versions by Kubernetes version priority, which gives the order `v2 v1 v11beta2 v2beta1 v3alpha1 foo`.
 * Names that do not look like versions come last, alphabetically.
 */
export function byVersion(a: string, b: string): number {
  const [rankA, rankB] = [rankOf(a), rankOf(b)];
  if (!rankA || !rankB) return rankA ? -1 : rankB ? 1 : a < b ? -1 : a > b ? 1 : 0;
  const difference = rankA.findIndex((part, index) => part !== rankB[index]);
  return difference < 0 ? 0 : (rankB[difference] ?? 0) - (rankA[difference] ?? 0);
}
