/** Builds the table columns of a custom resource from the `additionalPrinterColumns` of its CRD version. */
import { isJsonNumber, stringifyExactJson } from '@flotilla/base';
import { nameColumn } from '../../columns.ts';
import { age } from '../../units/duration.ts';
import type { Cell, CellContext, Column } from '../../kind.ts';
import type { CustomResourceColumnDefinition, CustomResourceDefinitionVersion, KubeObject } from '../../object.ts';
import { jsonPath } from './json-path.ts';
import { floatText } from '../value/number-rules.ts';

const ageDefinition: CustomResourceColumnDefinition = {
  name: 'Age',
  type: 'date',
  description: 'Time since the object was created.',
  jsonPath: '.metadata.creationTimestamp',
};

function text(value: unknown): string {
  if (typeof value === 'number') return Number.isInteger(value) ? String(value) : floatText(value);
  return typeof value === 'string' ? value : stringifyExactJson(value);
}

/** Converts a field's value to a table cell. The cell is empty if the value does not match the column's type. */
function cellOf(value: unknown, type: string, { nowMs }: CellContext): Cell {
  if (value === null || value === undefined) return null;
  switch (type) {
    case 'string':
      return text(value);
    case 'integer':
      return typeof value === 'number' ? Math.trunc(value) : typeof value === 'bigint' ? value : null;
    case 'number':
      return isJsonNumber(value) ? Number(value) : null;
    case 'boolean':
      return typeof value === 'boolean' ? value : null;
    default:
      if (typeof value !== 'string') return null;
      return Number.isNaN(Date.parse(value)) ? '<invalid>' : age(value, nowMs);
  }
}

function columnOf(definition: CustomResourceColumnDefinition): Column | undefined {
  const { name, type, format = '', priority = 0, jsonPath: path, description = '' } = definition;
  const find = jsonPath(path);
  if (!find) return undefined;
  return {
    name,
    type: type as Column['type'],
    format,
    description: description || `Custom resource definition column (in JSONPath format): ${path}`,
    priority,
    cell: (object: KubeObject, context) => cellOf(find(object)?.[0], type, context),
  };
}

/**
 * Returns the table columns of a CRD version. As in Kubernetes, a column with an invalid JSONPath is dropped together
 * with all columns after it.
 */
export function compilePrinterColumns({
  additionalPrinterColumns = [],
}: CustomResourceDefinitionVersion): readonly Column[] {
  const definitions = additionalPrinterColumns.length > 0 ? additionalPrinterColumns : [ageDefinition];
  const columns = definitions.map(columnOf);
  const unread = columns.indexOf(undefined);
  return [nameColumn, ...columns.slice(0, unread < 0 ? undefined : unread).flatMap((column) => column ?? [])];
}
