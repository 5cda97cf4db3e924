/** The view that a served version has of its resource. */
import { ageColumn, nameColumn } from './columns.ts';
import type { Column, Kind } from './kind.ts';
import type { Subresource } from './resource.ts';

/** Whether this kind is the storage version. */
export function isStorageVersion(kind: Kind): boolean {
  return kind.resource.versions[0] === kind;
}

/** Whether a verb may be used on objects of this kind, or on one of their subresources. */
export function servesVerb(kind: Kind, subresource: string, verb: string): boolean {
  const { verbs, subresources } = kind.resource;
  const served = subresource === '' ? verbs : subresources.find(({ name }) => name === subresource)?.verbs;
  return served?.some((one) => one === verb) === true;
}

/** The subresources of a kind. Those that return the object itself use the served version. */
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

/** The table columns of an endpoint's response. @param subresource empty for the main resource. */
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

/** Sorts by version priority: `v2 v1 v11beta2 v2beta1 v3alpha1 foo`. Other names come last, alphabetically. */
export function byVersion(a: string, b: string): number {
  const [rankA, rankB] = [rankOf(a), rankOf(b)];
  if (!rankA || !rankB) return rankA ? -1 : rankB ? 1 : a < b ? -1 : a > b ? 1 : 0;
  const difference = rankA.findIndex((part, index) => part !== rankB[index]);
  return difference < 0 ? 0 : (rankB[difference] ?? 0) - (rankA[difference] ?? 0);
}
