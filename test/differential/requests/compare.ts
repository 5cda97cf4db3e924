/**
 * Finds the differences between the responses of Kubernetes and Flotilla to one request. Each difference has a
 * signature that is the same for all requests with the same cause.
 */
import { type Schema, builtinKinds, deepEqual, inOrder, loadModel } from '@flotilla/api';
import { type JsonObject, isRecord } from '@flotilla/base';
import { masked, maskedText } from './chosen-values.ts';
import { valueAt } from './edits.ts';
import { type Answer, type Exchange, isSuccess } from './exchange.ts';

/**
 * The way in which two responses differ:
 * - `accepts`, `rejects`: Flotilla accepts or rejects the request, and Kubernetes does the opposite.
 * - `code`: the status code or reason differs.
 * - `message`: only one of the messages has a phrase that clients match on.
 * - `object`, `managers`: the object differs, or its `managedFields`.
 * - `writes`: Flotilla stores a new version where Kubernetes sees no change.
 * - `causes`, `warnings`: both reject the request but name different fields, or the warnings differ. These two do not
 *   count as failures.
 */
export type Aspect =
  | 'accepts'
  | 'rejects'
  | 'code'
  | 'message'
  | 'object'
  | 'managers'
  | 'writes'
  | 'causes'
  | 'warnings';

export interface Difference {
  readonly aspect: Aspect;
  /** The field or message that differs, with indexes and values removed. */
  readonly place: string;
  readonly real: unknown;
  readonly ours: unknown;
}

export const isMinor = ({ aspect }: Difference): boolean => aspect === 'causes' || aspect === 'warnings';

/** Phrases in error messages that clients such as kubectl, Helm, Argo CD, Flux, Terraform and controllers match on. */
const matchedPhrases = [
  'field is immutable',
  'updates to statefulset spec for fields other than',
  'pod updates may not change fields',
  'may not change once set',
  'the object has been modified',
  'already exists',
  'is already allocated',
  'Apply failed with',
  'unknown field',
  'field not declared in schema',
];

export function compareAnswers(exchange: Exchange, ours: Answer): readonly Difference[] {
  const { answer: real, empty = [] } = exchange;
  const summaries = { real: summaryOf(real), ours: summaryOf(ours) };
  const isForbiddenEmpty = (cause: string): boolean => empty.some((path) => `.${cause}` === `${path} Forbidden`);
  if (isSuccess(real) !== isSuccess(ours)) {
    const [aspect, rejection] = isSuccess(ours) ? (['accepts', real] as const) : (['rejects', ours] as const);
    const causes = causesOf(rejection);
    const isAtEmpty = aspect === 'accepts' && causes.every(isForbiddenEmpty);
    return [{ aspect, place: `${causes[0] ?? ''}${isAtEmpty ? atEmpty : ''}`, ...summaries }];
  }
  const [realCode, ourCode] = [real, ours].map(({ code, body }) =>
    code < 300 ? code : `${code}${textOf(body['reason'])}`,
  );
  if (realCode !== ourCode)
    return [{ aspect: 'code', place: `${ourCode} for ${realCode} ${causesOf(real)[0]}`, ...summaries }];
  if (isSuccess(real)) {
    const warnings = oneSided(real.warnings.map(generalized), ours.warnings.map(generalized));
    return [
      ...compareObjects(exchange, ours.body),
      ...warnings.map((place) => ({ aspect: 'warnings' as const, place, real: real.warnings, ours: ours.warnings })),
    ];
  }
  const phrasesOf = ({ body }: Answer): readonly string[] =>
    matchedPhrases.filter((phrase) => textOf(body['message']).includes(phrase));
  const phrases = oneSided(phrasesOf(real), phrasesOf(ours));
  const causes = oneSided(causesOf(real), causesOf(ours));
  // A second mistake in the request can hide that Flotilla accepts an empty collection which Kubernetes forbids.
  const unmatched = causes.map((one) => one.replace(/^lacks /u, ''));
  if (phrases.join() === 'lacks field is immutable' && unmatched.length > 0 && unmatched.every(isForbiddenEmpty))
    return [{ aspect: 'accepts', place: `${unmatched[0]}${atEmpty}`, ...summaries }];
  // Differing apply conflicts count as a failure, because `kubectl apply --server-side` prints them, and tools use them
  // to decide whether to force.
  const aspect = textOf(real.body['message']).startsWith('Apply failed') ? 'managers' : 'causes';
  return [
    ...phrases.map((place): Difference => ({ aspect: 'message', place, ...summaries })),
    ...causes.map((place): Difference => ({ aspect, place, ...summaries })),
  ];
}

const textOf = (value: unknown): string => (typeof value === 'string' ? value : '');
const summaryOf = ({ code, body }: Answer): string => `${code} ${textOf(body['message'])}`;

function oneSided(real: readonly string[], ours: readonly string[]): readonly string[] {
  return [
    ...new Set(real.filter((one) => !ours.includes(one)).map((one) => `lacks ${one}`)),
    ...new Set(ours.filter((one) => !real.includes(one)).map((one) => `adds ${one}`)),
  ];
}

/**
 * Removes the parts of a message or field path that vary between requests, such as indexes, quoted values and generated
 * names.
 */
function generalized(text: string): string {
  return maskedText(text.replace(/^299 - "(.*)"$/su, '$1'))
    .replace(/\[[^\]]*\]/gu, '[]')
    .replace(/\\?"[^"]*"/gu, '""')
    .replace(/\([^)]*\)/gu, '()')
    .replace(/\b(?:c\d+|a{60,}|\d{4,})\b/gu, 'N')
    .replace(/\n.*/su, '')
    .slice(0, 160);
}

function causesOf({ body }: Answer): readonly string[] {
  const causes = (valueAt(body, ['details', 'causes']) ?? []) as readonly JsonObject[];
  if (!causes.some(({ field }) => field)) return [generalized(textOf(body['message']))];
  return causes
    .map(({ field, reason }) => `${generalized(textOf(field))} ${textOf(reason).replace('FieldValue', '')}`)
    .sort();
}

function compareObjects(exchange: Exchange, ours: JsonObject): readonly Difference[] {
  const { answer, empty = [] } = exchange;
  const [a, b] = [answer.body, ours].map((body) => {
    const type = { apiVersion: textOf(body['apiVersion']), kind: textOf(body['kind']) };
    const model = type.kind === 'Scale' ? loadModel('autoscaling/v1', 'Scale') : builtinKinds.byType(type)?.model;
    const { metadata = {}, ...object } = masked(type.kind.endsWith('Review') ? comparableReview(body) : body);
    const {
      managedFields = [],
      name,
      ...others
    } = metadata as { managedFields?: readonly JsonObject[]; name?: string };
    return {
      object: asGoReads(model, { ...object, metadata: { ...others, ...(name && { name }) } }),
      managers: managedFields,
    };
  });
  const fields = [...leafDifferences(a?.object, b?.object, '')].map((difference): Difference => {
    const { path, real, ours } = difference;
    const cause = path === '.metadata.generation' && empty.length > 0 ? atEmpty : '';
    return { aspect: 'object', place: `${sideOf(difference)} ${generalized(path)}${cause}`, real, ours };
  });
  // Compare the field managers only if the objects are equal, because a differing field implies differing managers.
  if (fields.length > 0 || deepEqual(a?.managers, b?.managers)) return fields;
  return compareManagers(ownedPaths(a?.managers ?? []), ownedPaths(b?.managers ?? []), exchange);
}

const atEmpty = ' at an empty collection';

/**
 * Normalizes the status of an access review. It sorts the rules, whose order is unspecified. It also drops the reason
 * that lists missing roles, which depends on the bindings that other cases have at that moment.
 */
function comparableReview(review: JsonObject): JsonObject {
  const textOfRule = (rule: unknown): string => JSON.stringify(inOrder(rule));
  const status = Object.entries(review['status'] ?? {})
    .filter(([key, value]) => key !== 'reason' || !/^(?:rbac: )?RBAC: .* not found\]?$/u.test(textOf(value)))
    .map(([key, value]: [string, unknown]) => [key, Array.isArray(value) ? value.map(textOfRule).sort() : value]);
  return { ...review, status: Object.fromEntries(status) };
}

/**
 * Flattens `managedFields` into one string per owned field, such as `manager apiVersion|Update/object.spec.replicas`.
 * The order of the entries is ignored, because it follows from their timestamps, which differ.
 */
function ownedPaths(entries: readonly JsonObject[]): readonly string[] {
  const pathsIn = (fields: unknown, path: string): readonly string[] => {
    const inner = Object.entries(fields ?? {});
    if (inner.length === 0) return [path];
    return inner.flatMap(([step, set]) =>
      step === '.' ? [path] : pathsIn(set, `${path}.${step.replace(/^f:/u, '')}`),
    );
  };
  return entries.flatMap(({ manager, operation, subresource = 'object', apiVersion, fieldsV1, time }) => {
    const writer = `${textOf(manager)} ${textOf(apiVersion)}|${textOf(operation)}/${textOf(subresource)}`;
    return [...pathsIn(fieldsV1, writer), ...(time === undefined ? [] : [`${writer} time`])];
  });
}

/**
 * Compares the fields that each field manager owns on the two servers. It reports only the first difference, because
 * the others usually have the same cause. Differences with a known cause are reported only if there is no other. The
 * known causes are an empty list or map in the request, and a non-canonical spelling inside an atomic value. Both also
 * affect the managers' timestamps.
 */
function compareManagers(
  realPaths: readonly string[],
  ourPaths: readonly string[],
  { request, empty = [], respelled = [] }: Exchange,
): readonly Difference[] {
  const [realSet, ourSet] = [new Set(realPaths), new Set(ourPaths)];
  const [real, ours] = [realPaths.filter((path) => !ourSet.has(path)), ourPaths.filter((path) => !realSet.has(path))];
  const shortened = (path: string): string => path.replace(/^[^|]*\|/u, '').replace(/\.k:\{.*?\}|\.v:".*?"/gu, '[]');
  const places = [...real.map((path) => `lacks ${shortened(path)}`), ...ours.map((path) => `adds ${shortened(path)}`)];
  if (places.length === 0) return [];
  if (realPaths.length === 0) return [{ aspect: 'managers', place: 'adds all', real, ours }];
  const causeOf = (place: string): string => {
    const field = place.replace(/^[^.]*/u, '');
    if (empty.some((path) => path.startsWith(field) || field.startsWith(path))) return atEmpty;
    const isApply = request.contentType?.includes('apply');
    return !isApply && respelled.some((path) => path.startsWith(field)) ? ' at a respelled value' : '';
  };
  const first = places.find((one) => !causeOf(one)) ?? places[0] ?? '';
  return [{ aspect: 'managers', place: generalized(first) + causeOf(first), real, ours }];
}

/**
 * Removes the fields that a Go client cannot distinguish from absent ones: nulls, and the zero values of non-pointer
 * fields.
 */
function asGoReads(schema: Schema | undefined, value: unknown): unknown {
  if (schema?.type === 'list' && Array.isArray(value)) return value.map((item) => asGoReads(schema.items, item));
  if (!isRecord(value) || (schema?.type !== 'model' && schema?.type !== 'map')) return value;
  const entries = Object.entries(value).flatMap(([key, inner]) => {
    if (schema.type === 'map') return [[key, asGoReads(schema.values, inner)]];
    const field = schema.fields[key];
    const read = asGoReads(field?.schema, inner);
    const isCollection = field?.schema.type === 'list' || field?.schema.type === 'map';
    const isEmpty = isCollection && Object.keys(read ?? {}).length === 0;
    const isZero = deepEqual(read, field?.unset) || (field?.isLeftOutEmpty === true && !read);
    return read === null || isZero || isEmpty ? [] : [[key, read]];
  });
  return Object.fromEntries(entries);
}

interface LeafDifference {
  readonly path: string;
  readonly real: unknown;
  readonly ours: unknown;
}

const sideOf = ({ real, ours }: LeafDifference): string =>
  ours === undefined ? 'lacks' : real === undefined ? 'adds' : 'changes';

function* leafDifferences(real: unknown, ours: unknown, path: string): Generator<LeafDifference> {
  if (deepEqual(real, ours)) return;
  if (isRecord(real) && isRecord(ours)) {
    for (const key of new Set([...Object.keys(real), ...Object.keys(ours)]))
      yield* leafDifferences(real[key], ours[key], `${path}.${key}`);
  } else if (Array.isArray(real) && Array.isArray(ours) && real.length === ours.length) {
    for (const index of real.keys()) yield* leafDifferences(real[index], ours[index], `${path}[]`);
  } else {
    yield { path, real: inOrder(real), ours: inOrder(ours) };
  }
}
