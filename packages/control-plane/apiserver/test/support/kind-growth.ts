/**
 * Builds objects of a kind in which every list and map is long, and tests that the work of writing such an object grows
 * linearly with its size.
 */
import {
  type Kind,
  type KubeObject,
  type Schema,
  decodeBody,
  invalidObject,
  patchObject,
  buildTable,
} from '@flotilla/api';
import type { SkipOption } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { growth } from './growth.ts';

/**
 * Builds a value of the schema in which each list and map has `size` items. Only the first item of each contains long
 * collections itself, which keeps the total size linear.
 */
function wideValue(schema: Schema, size: number, index = 0, around: readonly Schema[] = []): unknown {
  switch (schema.type) {
    case 'model': {
      // A model that is nested inside itself gets only its scalar fields, which ends the recursion. In a list or map,
      // every item after the first also gets only its scalar fields.
      const isInner = index > 0 || around.includes(schema);
      const fields = Object.entries(schema.fields).filter(([, field]) => !isInner || isScalar(field.schema));
      const within = [...around, schema];
      return Object.fromEntries(fields.map(([key, field]) => [key, wideValue(field.schema, size, index, within)]));
    }
    case 'list':
      return Array.from({ length: size }, (_, item) => wideValue(schema.items, size, item, around));
    case 'map':
      return Object.fromEntries(
        Array.from({ length: size }, (_, item) => [
          `k${item}`,
          wideValue(schema.values, item === 0 ? size : 1, item, around),
        ]),
      );
    case 'boolean':
      return true;
    case 'int32':
    case 'int64':
    case 'double':
    case 'quantity':
      return index;
    case 'time':
      return '2026-01-01T00:00:00Z';
    case 'microTime':
      return '2026-01-01T00:00:00.000000Z';
    case 'duration':
      return '1s';
    case 'bytes':
      return 'aGk=';
    case 'raw':
      return {};
    default:
      return `v${index}`;
  }
}

function isScalar({ type }: Schema): boolean {
  return type !== 'model' && type !== 'list' && type !== 'map';
}

function wideObject(kind: Kind, size: number): KubeObject {
  const object = wideValue(kind.model, size) as KubeObject;
  return { ...object, apiVersion: kind.apiVersion, kind: kind.kind };
}

/**
 * Runs the steps of a write without storing anything: decoding, defaulting, validation, building the error and Table
 * responses, and a strategic merge patch.
 */
function write(kind: Kind, text: string): void {
  const object = kind.toStored(decodeBody(kind, text, 'Warn').object);
  const created = kind.resource.strategy.prepareForCreate(kind.resource.defaults(object));
  const errors = [
    ...kind.resource.validate(created),
    ...kind.resource.validateUpdate(
      kind.resource.strategy.prepareForUpdate(object, created, '2026-01-01T00:00:00Z'),
      created,
    ),
  ];
  JSON.stringify(invalidObject(kind, 'v0', errors).status);
  JSON.stringify(
    buildTable(kind, [kind.fromStored(created)], {
      metadata: {},
      nowMs: 0,
      includeObject: 'Object',
      withDefinitions: true,
    }),
  );
  patch(kind, object, { form: 'strategic-merge', body: text });
}

export function patch(
  kind: Kind,
  current: KubeObject,
  { form, body }: { readonly form: string; readonly body: string },
): KubeObject {
  const contentType = `application/${form}-patch+json`;
  return patchObject({ type: kind, current, contentType, body, fieldValidation: 'Warn' }).object;
}

export function testGrowth(kind: Kind, options?: SkipOption): void {
  t.test(
    `the work of writing a ${kind.kind} grows linearly with the length of its lists and maps`,
    { ...options },
    async (t) => {
      const buildBody = (size: number): string => JSON.stringify(wideObject(kind, size));
      t.same(await growth(64, buildBody, (text) => write(kind, text)), []);
    },
  );
}
