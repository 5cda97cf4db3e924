/**
 * Masks the values of Secrets, including Secrets that are embedded in other objects, such as the templates for child
 * clusters. All annotations of such an object are masked too, because kubectl and other tools store a copy of the
 * applied object in an annotation.
 */
import type { ConfigMap, KubeObject, Secret } from '@flotilla/api';

const mask = '••••••••';

type Fields = Readonly<Record<string, unknown>>;

const isObject = (value: unknown): value is Fields => typeof value === 'object' && value !== null;

function mapValues(fields: Fields, change: (value: unknown, key: string) => unknown): unknown {
  const entries = Object.entries(fields).map(([key, value]) => [key, change(value, key)] as const);
  return Array.isArray(fields) ? entries.map(([, value]) => value) : Object.fromEntries(entries);
}

function secretFieldsOf({ kind, feed }: Fields): readonly string[] {
  if (kind === 'Secret') return ['data', 'stringData'];
  // The multicluster add-on uses Clusternet's API. Its Description and override objects identify a target object in
  // `feed`, and contain that object's content as text in `raw` or `overrides`.
  return isObject(feed) && feed['kind'] === 'Secret' ? ['raw', 'overrides'] : [];
}

function embedsSecret(value: unknown): boolean {
  return (
    isObject(value) && (secretFieldsOf(value).some((key) => key in value) || Object.values(value).some(embedsSecret))
  );
}

function masked(value: unknown): unknown {
  if (!isObject(value)) return value;
  const hidden = ['annotations', ...secretFieldsOf(value)];
  return mapValues(value, (field, key) => {
    if (!hidden.includes(key)) return masked(field);
    return isObject(field) ? mapValues(field, () => mask) : mask;
  });
}

export const holdsSecret = (object: KubeObject): boolean => object.kind === 'Secret' || embedsSecret(object);

export const withSecretsHidden = (object: KubeObject): KubeObject => masked(object) as KubeObject;

function decoded(base64: string): string {
  if (base64 === mask) return mask;
  const bytes = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
  const text = new TextDecoder().decode(bytes);
  return text.includes('\uFFFD') ? `(${bytes.length} bytes of binary data)` : text;
}

/**
 * Returns the keys and values of a ConfigMap or Secret, with base64 values decoded to text. A masked value stays
 * masked.
 */
export function dataEntries(object: ConfigMap | Secret): readonly (readonly [string, string])[] {
  const { data = {}, binaryData = {} } = object.kind === 'Secret' ? { binaryData: object.data } : (object as ConfigMap);
  return [...Object.entries(data), ...Object.entries(binaryData).map(([key, value]) => [key, decoded(value)] as const)];
}
