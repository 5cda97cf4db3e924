/** Defines the ConfigMap kind, which holds configuration data for pods. */
import type { ConfigMap } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { ageColumn, integerColumn, nameColumn } from '../../columns.ts';
import { collectErrors, forbidden, invalidField, tooLong, type FieldError } from '../../field-error.ts';
import { deepEqual } from '../../object-rules.ts';
import { invalidAll } from '../../validation/metadata.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { configKeyProblems, dnsSubdomainProblems } from '../../validation/names.ts';

/** Maximum total size of a ConfigMap or Secret. */
export const dataMaxBytes = 1024 * 1024;
const immutableText = 'field is immutable when `immutable` is set';

function validateConfigMap({ data = {}, binaryData = {} }: ConfigMap): readonly FieldError[] {
  const text = Object.entries(data);
  const binary = Object.entries(binaryData);
  const bytes =
    text.reduce((sum, [, value]) => sum + Buffer.byteLength(value), 0) +
    binary.reduce((sum, [, value]) => sum + Buffer.byteLength(value, 'base64'), 0);
  return [
    ...collectErrors(text, ([key]) => [
      ...invalidAll(`data[${key}]`, key, configKeyProblems(key)),
      ...(Object.hasOwn(binaryData, key)
        ? [invalidField(`data[${key}]`, key, 'duplicate of key present in binaryData')]
        : []),
    ]),
    ...collectErrors(binary, ([key]) => invalidAll(`binaryData[${key}]`, key, configKeyProblems(key))),
    ...(bytes > dataMaxBytes ? [tooLong('[]', dataMaxBytes)] : []),
  ];
}

/**
 * Rejects changes to the data of a ConfigMap or Secret that has `immutable` set, and to the `immutable` field itself.
 */
export function immutableDataErrors<T extends { readonly immutable?: boolean | undefined }>(
  object: T,
  old: T,
  keys: readonly (keyof T & string)[],
): readonly FieldError[] {
  if (old.immutable !== true) return [];
  return [
    ...(object.immutable === true ? [] : [forbidden('immutable', immutableText)]),
    ...keys.flatMap((key) => (deepEqual(object[key], old[key]) ? [] : [forbidden(key, immutableText)])),
  ];
}

export const configMaps = defineKind<ConfigMap>({
  group: '',
  version: 'v1',
  kind: 'ConfigMap',
  plural: 'configmaps',
  shortNames: ['cm'],
  namespaced: true,
  model: loadModel('core/v1', 'ConfigMap'),
  nameRule: dnsSubdomainProblems,
  columns: [
    nameColumn,
    integerColumn(
      { name: 'Data', description: 'The number of keys in the ConfigMap.' },
      ({ data = {}, binaryData = {} }) => Object.keys(data).length + Object.keys(binaryData).length,
    ),
    ageColumn,
  ],
  validate: validateConfigMap,
  validateUpdate: (object, old) => [
    ...immutableDataErrors(object, old, ['data', 'binaryData']),
    ...validateConfigMap(object),
  ],
});
