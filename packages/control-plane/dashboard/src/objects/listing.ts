/** Filters, sorts and formats the rows of the dashboard's tables. */
import { stringifyExactJson } from '@flotilla/base/exact-json';
import type { Cell, KubeObject } from '@flotilla/api';
import { labelTexts } from './endpoints.ts';
import { assessHealth } from './health.ts';
import { isKind } from './kinds.ts';

export interface SortableColumn<T> {
  readonly title: string;
  /** Returns the value by which a row is sorted. Only columns that have this function are sortable. */
  readonly sortKey?: ((object: T) => string | number) | undefined;
}

export interface Order {
  /** The title of the column to sort by. */
  readonly title: string;
  readonly direction: 'ascending' | 'descending';
}

const collator = new Intl.Collator('en', { numeric: true });

export function sortRows<T>(
  rows: readonly T[],
  columns: readonly SortableColumn<T>[],
  order: Order | undefined,
): readonly T[] {
  const sortKey = columns.find(({ title }) => title === order?.title)?.sortKey;
  if (!sortKey) return rows;
  const keyed = rows.map((row) => ({ row, key: sortKey(row) }));
  keyed.sort((one, other) =>
    typeof one.key === 'number' ? one.key - Number(other.key) : collator.compare(one.key, String(other.key)),
  );
  return (order?.direction === 'descending' ? keyed.reverse() : keyed).map(({ row }) => row);
}

/** Returns the text that a table filter searches by default: the object's identity, state, labels, node and addresses. */
export function searchableText(object: KubeObject): string {
  const { namespace, name, labels } = object.metadata;
  const ofPod = isKind(object, 'Pod') && [
    object.spec.nodeName,
    object.status?.podIP,
    ...(object.status?.podIPs ?? []).map(({ ip }) => ip),
  ];
  const ofNode = isKind(object, 'Node') && object.status?.addresses?.map(({ address }) => address);
  return [
    object.kind,
    namespace,
    name,
    assessHealth(object).word,
    ...labelTexts(labels),
    ...(ofPod || ofNode || []),
  ].join(' ');
}

/** Returns the rows whose text contains every word of the filter, ignoring case. */
export function filterRows<T>(rows: readonly T[], filter: string, toText: (row: T) => string): readonly T[] {
  const words = filter.toLowerCase().split(' ');
  return rows.filter((row) => words.every((word) => toText(row).toLowerCase().includes(word)));
}

/**
 * Formats a cell of a Table from the API server. A cell that kubectl would print as `<none>` or `<unset>` becomes an
 * empty string.
 */
export function cellText(cell: Cell | undefined): string {
  if (cell === null || cell === undefined || cell === '<none>' || cell === '<unset>') return '';
  return typeof cell === 'object' ? stringifyExactJson(cell) : String(cell);
}

const units = [
  { suffix: 'd', ms: 86_400_000 },
  { suffix: 'h', ms: 3_600_000 },
  { suffix: 'm', ms: 60_000 },
  { suffix: 's', ms: 1_000 },
] as const;

/**
 * Formats an age in the largest unit that gives a value of at least 2, such as `90s` or `3h`. Also returns the length
 * of that unit in milliseconds.
 */
export function formatAge(ageMs: number): { readonly text: string; readonly unitMs: number } {
  const { suffix, ms } = units.find((unit) => ageMs >= 2 * unit.ms) ?? units[3];
  return { text: `${Math.floor(Math.max(0, ageMs) / ms)}${suffix}`, unitMs: ms };
}
