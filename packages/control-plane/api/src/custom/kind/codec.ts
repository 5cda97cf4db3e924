/**
 * Decodes custom resources. Decoding prunes the fields that are not in the CRD's schema, and fills in the schema's
 * defaults.
 */
import { type JsonObject, isRecord } from '@flotilla/base';
import type { Codec } from '../../schema/codec.ts';
import type { KubeObject, NamedMeta } from '../../object.ts';
import { goJsonTypeName, undecodableError } from '../../schema/scalar.ts';
import { strictProblemsMax, shownPath } from '../../schema/duplicate-keys.ts';
import type { JsonSchema } from '../schema/json-schema.ts';
import { applySchemaDefaults } from '../value/defaulted.ts';
import { type Decoding, decodedMetadata, withDecodedMetadata } from '../value/embedded.ts';
import { type ReportDropped, prunedObject } from '../value/pruned.ts';

/**
 * Returns the path of the first number that may have been rounded, or undefined if there is none. That is an integer
 * which only fits in a uint64, or a float such as `1e18`. It is also `1e400`, which would be serialized as null.
 */
function findRounded(value: unknown): string | undefined {
  if (typeof value === 'number') {
    if (!Number.isFinite(value)) return '';
    return Number.isInteger(value) && !Number.isSafeInteger(value) && Math.abs(value) < 2 ** 64 ? '' : undefined;
  }
  if (typeof value !== 'object' || value === null) return undefined;
  for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    const found = findRounded(Reflect.get(value, key));
    if (found !== undefined) return `.${key}${found}`;
  }
  return undefined;
}

const keepsAll: JsonSchema = { 'x-kubernetes-preserve-unknown-fields': true };

function reportTo(dropped: string[]): ReportDropped {
  return (path) => {
    if (dropped.length < strictProblemsMax) dropped.push(path);
  };
}

/**
 * Returns the object without the fields that are not in its schema. A version that has no schema keeps all fields.
 * @throws OperatingError if the metadata has the wrong type
 */
function known(value: JsonObject, schema: JsonSchema, decoding: Omit<Decoding, 'path'>): KubeObject {
  const { report } = decoding;
  const { apiVersion, kind, metadata, ...others } = value;
  const meta = decodedMetadata(metadata ?? {}, { path: 'metadata', report });
  const content = withDecodedMetadata(prunedObject(others, schema, report), schema, {
    ...decoding,
    path: '',
  }) as object;
  const named: NamedMeta = { ...meta, name: meta.name ?? '' };
  return { apiVersion: text(apiVersion), kind: text(kind), metadata: named, ...content };
}

export interface CustomCodec extends Codec<KubeObject> {
  /**
   * Prunes the fields that are not in the schema, without applying defaults. This never rejects an object, because the
   * object may have been stored under an earlier schema, and one unreadable object would make every list request fail.
   */
  known(object: KubeObject): KubeObject;
}

export function customCodec(schema: JsonSchema = keepsAll): CustomCodec {
  return {
    isCompiled: false,
    known: (object) => known({ ...object }, schema, { report: () => undefined, dropsMalformed: true }),
    // This only applies defaults and does not prune nulls, because an apply configuration is validated as it was sent.
    complete: (object) => applySchemaDefaults(object, schema) as KubeObject,
    decode(value) {
      if (!isRecord(value)) {
        const given = goJsonTypeName(value, '');
        throw undecodableError(`json: cannot unmarshal ${given} into Go value of type map[string]interface {}`);
      }
      const rounded = findRounded(value);
      if (rounded !== undefined)
        throw undecodableError(`json: ${rounded.slice(1)} is beyond 2^53, and is not written as an int64`);
      const dropped: string[] = [];
      const object = applySchemaDefaults(known(value, schema, { report: reportTo(dropped) }), schema) as KubeObject;
      return { object, strictProblems: dropped.map((path) => `unknown field ${JSON.stringify(shownPath(path))}`) };
    },
  };
}

function text(value: unknown): string {
  return typeof value === 'string' ? value : '';
}
