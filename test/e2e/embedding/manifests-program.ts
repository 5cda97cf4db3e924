/**
 * Generates a TypeScript program that compiles only if the package's input types accept valid manifests of every
 * built-in kind.
 */
import { type Schema, builtinKinds, parseApiVersion } from '@flotilla/api';
import { seeds } from '../../differential/requests/seeds.ts';

/** Returns the name of a kind's type, such as `rbacV1.Role`. */
function typeName(apiVersion: string, kind: string): string {
  const { group, version } = parseApiVersion(apiVersion);
  return `${group.split('.')[0] || 'core'}V${version.slice(1)}.${kind}`;
}

/**
 * Returns a value for `schema` in which every quantity field is set to the number 1. Returns undefined if the schema
 * contains no quantity.
 */
function numericQuantities(schema: Schema, ancestors: readonly Schema[] = []): unknown {
  if (schema.type === 'quantity') return 1;
  if (ancestors.includes(schema)) return undefined;
  const below = (inner: Schema): unknown => numericQuantities(inner, [...ancestors, schema]);
  if (schema.type === 'list' || schema.type === 'map') {
    const item = below(schema.type === 'list' ? schema.items : schema.values);
    if (item === undefined) return undefined;
    return schema.type === 'list' ? [item] : { key: item };
  }
  if (schema.type !== 'model') return undefined;
  const fields = Object.entries(schema.fields).map(([name, field]) => [name, below(field.schema)] as const);
  const present = fields.filter(([, value]) => value !== undefined);
  return present.length === 0 ? undefined : Object.fromEntries(present);
}

/**
 * Returns the source of a program that type-checks sample manifests. It uses the manifests that the differential test
 * sends to kube-apiserver, and for each kind one more whose quantities are numbers.
 */
export function manifestsProgram(): string {
  const lines = seeds.flatMap(({ object }) => {
    const kind = builtinKinds.byType(object);
    if (!kind) return [];
    const quantities = numericQuantities(kind.model) ?? {};
    const numeric = { apiVersion: kind.apiVersion, kind: kind.kind, metadata: {}, ...quantities };
    const type = `flotilla.Manifest<flotilla.${typeName(kind.apiVersion, kind.kind)}>`;
    return [object, numeric].map((manifest) => `(${JSON.stringify(manifest)}) satisfies ${type};`);
  });
  return ["import type * as flotilla from 'flotilla/client';", ...lines].join('\n');
}
