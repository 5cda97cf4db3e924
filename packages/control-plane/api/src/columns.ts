/** Columns that many kinds share, and short ways to make others. */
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
/** Shown with `-o wide` only. */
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

/** Kinds for which Kubernetes has no columns show this instead of an age. */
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

/** `a=1,b=2`, in the order of the keys. */
export function labelsText(labels: StringMap | undefined): string {
  return joinOrNone(
    Object.entries(labels ?? {})
      .map(([key, value]) => `${key}=${value}`)
      .sort(),
  );
}
