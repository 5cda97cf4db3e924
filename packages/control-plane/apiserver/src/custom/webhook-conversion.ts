/**
 * Converts custom resources by calling a conversion webhook (`ConversionReview`). The objects of a list are sent in
 * batches of up to 1 MiB. The webhook may change anything except the object's identity: in the metadata, it may change
 * only labels and annotations.
 */
import { randomUUID } from 'node:crypto';
import { isRecord, errorMessageOf, stringifyExactJson } from '@flotilla/base';
import {
  type Conversion,
  type CustomResourceConversion,
  type Kind,
  type KubeObject,
  labelProblems,
  readStoredObject,
  statusWithoutReason,
  withoutUnknown,
} from '@flotilla/api';
import { synchronousConversions } from './synchronous-conversions.ts';

/** Posts a ConversionReview to the conversion webhook of a CustomResourceDefinition. */
export type AskWebhook = (
  client: NonNullable<NonNullable<CustomResourceConversion['webhook']>['clientConfig']>,
  review: unknown,
) => Promise<unknown>;

/** Maximum total size of the objects in one request to the webhook. */
const questionMaxBytes = 1024 * 1024;
/**
 * Maximum size of the webhook's response. A converted object can be much larger than the original, because webhooks
 * store the fields that the target version lacks in annotations.
 */
export const conversionAnswerMaxBytes = 16 * questionMaxBytes;
const reviewVersions = ['v1', 'v1beta1'];

/**
 * Creates the conversion of a custom resource that uses a webhook.
 * @param versions all versions of the resource, with the storage version first.
 */
export function webhookConversion(
  { webhook }: CustomResourceConversion,
  versions: readonly Kind[],
  ask: AskWebhook,
): Conversion {
  const convertedAtOnce = async (objects: readonly KubeObject[], kind: Kind): Promise<readonly KubeObject[]> => {
    const wrong = objects.filter(({ apiVersion }) => apiVersion !== kind.apiVersion);
    const [first] = wrong;
    if (!first || !webhook?.clientConfig) return objects;
    const who = `conversion webhook for ${first.apiVersion}, Kind=${first.kind}`;
    const version = webhook.conversionReviewVersions.find((one) => reviewVersions.includes(one)) ?? 'v1';
    const uid = randomUUID();
    const review = {
      kind: 'ConversionReview',
      apiVersion: `apiextensions.k8s.io/${version}`,
      request: { uid, desiredAPIVersion: kind.apiVersion, objects: wrong },
    };
    let answers: readonly unknown[];
    try {
      answers = convertedObjects(await ask(webhook.clientConfig, review), { uid, version });
    } catch (error) {
      throw statusWithoutReason(`${who} failed: ${errorMessageOf(error)}`, error);
    }
    if (answers.length !== wrong.length) {
      throw statusWithoutReason(`${who} returned ${answers.length} objects, expected ${wrong.length}`);
    }
    const rest = answers.map((answer, index) => {
      const original = wrong[index] ?? first;
      const made = checked(answer, { original, kind });
      if (typeof made !== 'string') return withoutUnknown(made, kind);
      const where = objects.length === 1 ? 'object' : `converted object at index ${index}`;
      throw statusWithoutReason(`${who} returned invalid ${where}: ${made}`);
    });
    return objects.map((object) => (object.apiVersion === kind.apiVersion ? object : (rest.shift() ?? object)));
  };

  const converted = async (objects: readonly KubeObject[], kind: Kind): Promise<readonly KubeObject[]> => {
    const parts: (readonly KubeObject[])[] = [];
    for (const question of questionsOf(objects)) parts.push(await convertedAtOnce(question, kind));
    return parts.flat();
  };

  return {
    strategy: 'Webhook',
    served: converted,
    async stored(object) {
      const [stored] = versions;
      return (stored && (await converted([object], stored))[0]) ?? object;
    },
    // The object stays in its stored version, because this function cannot wait for the webhook.
    read: (object) => readStoredObject(object, versions),
    ...synchronousConversions(converted, versions),
  };
}

/**
 * Splits the objects, in order, into batches that each fit into one webhook request. An object that exceeds the size
 * limit is sent alone.
 */
function* questionsOf(objects: readonly KubeObject[]): Generator<readonly KubeObject[], void> {
  let question: KubeObject[] = [];
  let bytes = 0;
  for (const object of objects) {
    const own = Buffer.byteLength(stringifyExactJson(object));
    if (question.length > 0 && bytes + own > questionMaxBytes) {
      yield question;
      [question, bytes] = [[], 0];
    }
    question.push(object);
    bytes += own;
  }
  yield question;
}

/**
 * Validates a ConversionReview response and returns its converted objects.
 * @throws Error with Kubernetes' message if the response is invalid or reports a failure.
 */
function convertedObjects(
  answer: unknown,
  { uid, version }: { readonly uid: string; readonly version: string },
): readonly unknown[] {
  const { apiVersion, kind, response } = isRecord(answer) ? answer : {};
  const type = `apiextensions.k8s.io/${version}, Kind=ConversionReview`;
  if (version === 'v1' && `${String(apiVersion)}, Kind=${String(kind)}` !== type) {
    throw new Error(`expected webhook response of ${type}, got ${String(apiVersion)}, Kind=${String(kind)}`);
  }
  if (!isRecord(response)) throw new Error('no response provided');
  const { result, convertedObjects: objects = [] } = response;
  if (version === 'v1' && response['uid'] !== uid) {
    throw new Error(
      `expected response.uid=${stringifyExactJson(uid)}, got ${stringifyExactJson(response['uid'] ?? '')}`,
    );
  }
  const { status = '', message = '' } = isRecord(result) ? result : {};
  if (status !== 'Success') {
    const text = typeof message === 'string' ? message : '';
    throw new Error(text === '' ? `response.result.status was '${String(status)}', not 'Success'` : text);
  }
  return Array.isArray(objects) ? (objects as readonly unknown[]) : [];
}

/**
 * Validates one converted object. Returns the object with its original metadata restored (except labels and
 * annotations), or an error message if it is invalid.
 */
function checked(
  answer: unknown,
  { original, kind }: { readonly original: KubeObject; readonly kind: Kind },
): KubeObject | string {
  if (!isRecord(answer)) return 'it is not an object';
  const { apiVersion, kind: given, metadata } = answer;
  if (apiVersion !== kind.apiVersion) {
    return `invalid groupVersion (expected ${kind.apiVersion}, received ${String(apiVersion)})`;
  }
  if (given !== original.kind) return `invalid kind (expected ${original.kind}, received ${String(given)})`;
  if (!isRecord(metadata)) return 'missing metadata in converted object';
  for (const [field, word] of [
    ['name', 'name'],
    ['namespace', 'namespace'],
    ['uid', 'UID'],
  ] as const) {
    const [before = '', after = ''] = [original.metadata[field], metadata[field]];
    if (before !== after) return `must have the same ${word}: ${before} != ${String(after)}`;
  }
  const { labels: _, annotations: _annotations, ...kept } = original.metadata;
  const texts: Record<string, unknown> = {};
  for (const field of ['labels', 'annotations'] as const) {
    const map = metadata[field];
    if (map === undefined || map === null) continue;
    if (!isRecord(map)) return `invalid metadata.${field} in converted object`;
    const odd = Object.keys(map).find((key) => typeof map[key] !== 'string');
    if (odd !== undefined) return `metadata.${field}[${odd}] must be a string in converted object`;
    const problem = labelProblems(field, map as Readonly<Record<string, string>>);
    if (problem !== undefined) return problem;
    texts[field] = map;
  }
  return { ...answer, metadata: { ...kept, ...texts } } as unknown as KubeObject;
}
