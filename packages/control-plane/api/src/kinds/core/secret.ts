/** Defines the Secret kind, which holds confidential data. */
import type { Secret, StringMap } from '../../object.ts';
import { parseJson } from '../../schema/parse-json.ts';
import { loadModel } from '../../schema/model-of.ts';
import { ageColumn, integerColumn, nameColumn, textColumn } from '../../columns.ts';
import { collectErrors, invalidField, requiredField, tooLong, type FieldError } from '../../field-error.ts';
import { notEmpty } from '../../validation/checks.ts';
import { keyPairProblem } from '../../validation/key-pair.ts';
import { checkImmutable, invalidAll } from '../../validation/metadata.ts';
import { dataMaxBytes, immutableDataErrors } from './config-map.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { configKeyProblems, dnsSubdomainProblems } from '../../validation/names.ts';

const accountAnnotation = 'kubernetes.io/service-account.name';

/** Returns the error message of Go's decoder if the text is not a JSON object, and undefined if it is. */
function jsonObjectProblem(text: string): string | undefined {
  const [first] = text.trim();
  if (first === undefined) return 'unexpected end of JSON input';
  if (first !== '{') return `invalid character '${first}' looking for beginning of value`;
  try {
    parseJson(text);
    return undefined;
  } catch {
    // In text that begins with `{`, every syntax error is reported as truncated input, which is the most common
    // mistake.
    return 'unexpected end of JSON input';
  }
}

/** Checks that a Secret has image registry credentials under the given key, and that they are a JSON object. */
function credentialErrors(data: StringMap, key: string): readonly FieldError[] {
  const value = data[key];
  if (value === undefined) return [requiredField(`data[${key}]`)];
  const problem = jsonObjectProblem(Buffer.from(value, 'base64').toString());
  return problem === undefined ? [] : [invalidField(`data[${key}]`, '<secret contents redacted>', problem)];
}

/** Checks that a Secret of a built-in type has the keys or the annotation that its type requires. */
function typeErrors({ type, data = {}, metadata }: Secret): readonly FieldError[] {
  const absent = (...keys: readonly string[]): readonly FieldError[] =>
    keys.filter((key) => !Object.hasOwn(data, key)).map((key) => requiredField(`data[${key}]`));
  switch (type) {
    case 'kubernetes.io/service-account-token':
      return notEmpty(`metadata.annotations[${accountAnnotation}]`, metadata.annotations?.[accountAnnotation]);
    case 'kubernetes.io/dockercfg':
      return credentialErrors(data, '.dockercfg');
    case 'kubernetes.io/dockerconfigjson':
      return credentialErrors(data, '.dockerconfigjson');
    case 'kubernetes.io/basic-auth': {
      const errors = absent('username', 'password');
      return errors.length === 2 ? errors : [];
    }
    case 'kubernetes.io/ssh-auth':
      return notEmpty('data[ssh-privatekey]', data['ssh-privatekey']);
    case 'kubernetes.io/tls':
      return absent('tls.crt', 'tls.key');
    default:
      return [];
  }
}

/** Applies a Secret's defaults. `stringData` is write-only, so it is merged into `data` and removed. */
function defaultSecret(object: Secret): Secret {
  const { stringData, ...stored } = object;
  const encoded = Object.entries(stringData ?? {}).map(
    ([key, value]) => [key, Buffer.from(value).toString('base64')] as const,
  );
  const type = object.type || 'Opaque';
  if (encoded.length === 0) return { ...stored, type };
  return { ...stored, type, data: { ...object.data, ...Object.fromEntries(encoded) } };
}

function validateSecret(secret: Secret): readonly FieldError[] {
  const { data = {} } = secret;
  const bytes = Object.values(data).reduce((sum, value) => sum + Buffer.byteLength(value, 'base64'), 0);
  return [
    ...collectErrors(Object.keys(data), (key) => invalidAll(`data[${key}]`, key, configKeyProblems(key))),
    ...(bytes > dataMaxBytes ? [tooLong('data', dataMaxBytes)] : []),
    ...typeErrors(secret),
  ];
}

function secretWarnings({ type, data = {} }: Secret): readonly string[] {
  if (type !== 'kubernetes.io/tls') return [];
  const decode = (key: string): string => Buffer.from(data[key] ?? '', 'base64').toString();
  const problem = keyPairProblem({ certificate: decode('tls.crt'), key: decode('tls.key') });
  return problem === undefined ? [] : [problem];
}

export const secrets = defineKind<Secret>({
  group: '',
  version: 'v1',
  kind: 'Secret',
  plural: 'secrets',
  namespaced: true,
  model: loadModel('core/v1', 'Secret'),
  nameRule: dnsSubdomainProblems,
  fieldSelectors: { type: ({ type = '' }) => type },
  columns: [
    nameColumn,
    textColumn(
      { name: 'Type', description: 'The type of the Secret, which determines the keys that it must have.' },
      ({ type = '' }) => type,
    ),
    integerColumn(
      { name: 'Data', description: 'The number of keys in the Secret.' },
      ({ data = {} }) => Object.keys(data).length,
    ),
    ageColumn,
  ],
  defaults: defaultSecret,
  validate: validateSecret,
  warnings: secretWarnings,
  validateUpdate: (object, old) => [
    ...checkImmutable('type', object.type, old.type),
    ...immutableDataErrors(object, old, ['data']),
    ...validateSecret(object),
  ],
});
