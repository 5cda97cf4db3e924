/** Builds the `meta.k8s.io/v1` Table responses that `kubectl get` prints, from the column definitions of a kind. */
import type { KubeObject, ListMeta } from './object.ts';
import type { Cell, Column, Kind } from './kind.ts';

/** How much of the object each row includes: the query parameter `includeObject`. */
export type IncludeObject = 'None' | 'Metadata' | 'Object';

interface ColumnDefinition {
  readonly name: string;
  readonly type: string;
  readonly format: string;
  readonly description: string;
  readonly priority: number;
}

interface TableRow {
  readonly cells: readonly Cell[];
  readonly object?: unknown;
}

export interface Table {
  readonly kind: 'Table';
  readonly apiVersion: 'meta.k8s.io/v1';
  readonly metadata: ListMeta;
  /** The definitions of the columns. In a watch, only the first event includes them. */
  readonly columnDefinitions?: readonly ColumnDefinition[];
  readonly rows: readonly TableRow[];
}

interface TableOptions {
  readonly metadata: ListMeta;
  readonly nowMs: number;
  readonly includeObject: IncludeObject;
  readonly withDefinitions: boolean;
}

function rowObject(object: KubeObject, include: IncludeObject): unknown {
  if (include === 'None') return undefined;
  if (include === 'Object') return object;
  return { kind: 'PartialObjectMetadata', apiVersion: 'meta.k8s.io/v1', metadata: object.metadata };
}

function columnDefinitions(columns: readonly Column[]): readonly ColumnDefinition[] {
  return columns.map(({ name, type, format, description, priority }) => ({
    name,
    type,
    format,
    description,
    priority,
  }));
}

export function buildTable(
  { columns }: Pick<Kind, 'columns'>,
  objects: readonly KubeObject[],
  options: TableOptions,
): Table {
  const { metadata, nowMs, includeObject, withDefinitions } = options;
  return {
    kind: 'Table',
    apiVersion: 'meta.k8s.io/v1',
    metadata,
    ...(withDefinitions && { columnDefinitions: columnDefinitions(columns) }),
    rows: objects.map((object) => ({
      cells: columns.map((column) => column.cell(object, { nowMs })),
      object: rowObject(object, includeObject),
    })),
  };
}
