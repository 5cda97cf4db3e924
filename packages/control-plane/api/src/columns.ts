/** The table columns (as shown by `kubectl get`) that many kinds share, and helpers that define other columns. */
import type { KubeObject, StringMap } from './object.ts';
import { age } from './units/duration.ts';
import type { Cell, CellContext, Column } from './kind.ts';

type CellOf<T extends KubeObject> = (object: T, context: CellContext) => Cell;

interface Named {
  readonly name: string;
  readonly description: string;
}

export function textColumn<T extends KubeObject>({ name, description }: Named, cell: CellOf<T>): Column<T> {
  return { name, type: 'string', format: '', description, priority: 0, cell };
}
export function integerColumn<T extends KubeObject>({ name, description }: Named, cell: CellOf<T>): Column<T> {
  return { name, type: 'integer', format: '', description, priority: 0, cell };
}
export function booleanColumn<T extends KubeObject>({ name, description }: Named, cell: CellOf<T>): Column<T> {
  return { name, type: 'boolean', format: '', description, priority: 0, cell };
}
/** Marks a column so that kubectl shows it only with `-o wide`. */
export function wideOnlyColumn<T extends KubeObject>(column: Column<T>): Column<T> {
  return { ...column, priority: 1 };
}

export const nameColumn: Column = {
  name: 'Name',
  type: 'string',
  format: 'name',
  description: 'Name of the object, unique in its namespace.',
  priority: 0,
  cell: ({ metadata }) => metadata.name,
};

export const ageColumn: Column = textColumn(
  { name: 'Age', description: 'Time since the object was created.' },
  ({ metadata }, { nowMs }) => age(metadata.creationTimestamp, nowMs),
);

/** The "Created At" column. Kinds for which Kubernetes defines no columns show it instead of "Age". */
export const createdColumn: Column = {
  name: 'Created At',
  type: 'date',
  format: '',
  description: 'When the object was created.',
  priority: 0,
  cell: ({ metadata }) => metadata.creationTimestamp ?? '',
};

/** The text that kubectl prints for an empty cell. */
export const none = '<none>';

export function joinOrNone(values: readonly string[] | undefined): string {
  return values === undefined || values.length === 0 ? none : values.join(',');
}

/** Formats labels as a sorted list, such as `a=1,b=2`. */
export function labelsText(labels: StringMap | undefined): string {
  return joinOrNone(
    Object.entries(labels ?? {})
      .map(([key, value]) => `${key}=${value}`)
      .sort(),
  );
}
