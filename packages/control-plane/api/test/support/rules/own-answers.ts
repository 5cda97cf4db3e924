/**
 * Runs the steps of a transcript against this package, so that the results can be compared with the recorded responses
 * of Kubernetes.
 */
import { createManualClock, seededRandomness } from '@flotilla/base';
import { ApiError, type Kind, type KubeObject, builtinKinds, objectWrite } from '@flotilla/api';
import type { Answer, Answerer, Json } from './transcript.ts';

export const uid = '11111111-2222-3333-4444-555555555555';
const clock = createManualClock();

function kindOf({ apiVersion, kind }: Json): Kind {
  const found = builtinKinds.byType({ apiVersion: String(apiVersion), kind: String(kind) });
  if (!found) throw new Error(`${String(apiVersion)} ${String(kind)} is not served`);
  return found;
}

function write(object: Json | KubeObject, stored: KubeObject | undefined, subresource: string): Answer {
  const kind = kindOf(object as Json);
  const { name } = (object['metadata'] ?? {}) as { readonly name: string };
  const request = {
    operation: stored ? 'update' : 'create',
    target: { kind, namespace: kind.namespaced ? 'default' : '', name: stored ? name : '' },
    subresource,
    body: JSON.stringify(object),
    contentType: '',
    fieldManager: 'test',
    force: false,
    fieldValidation: 'Strict',
    warn: () => undefined,
  } as const;
  try {
    const rules = objectWrite(request, { clock, randomness: seededRandomness(1) });
    const made = kind.fromStored(rules.settle(stored, rules.propose(stored)).object);
    // The generated UID is replaced with a fixed one throughout the JSON text, because it also appears in the pod
    // template labels of a Job.
    const text = JSON.stringify(made).replaceAll(made.metadata.uid ?? uid, uid);
    return { object: JSON.parse(text) as Json };
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    const { message = '', details } = error.status;
    const problems = details?.causes?.map((cause) => `${cause.field ?? ''}: ${cause.message ?? ''}`) ?? [message];
    return {
      problems: problems.map((problem) => problem.replaceAll(/[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/gu, uid)),
    };
  }
}

/** Returns the object as a client would have read it from the server, with a resourceVersion. */
function read(object: Json): KubeObject {
  const { metadata } = object as { readonly metadata: Json };
  return { ...object, metadata: { ...metadata, resourceVersion: '1' } } as unknown as KubeObject;
}

export const ownAnswers: Answerer = {
  create: (object) => write(object, undefined, ''),
  update: (object, old, subresource) => write(read(object), kindOf(old).toStored(read(old)), subresource),
  get: (object) => {
    const cells = kindOf(object).columns.map(({ name, priority, cell }) => {
      const value = cell(object as unknown as KubeObject, { nowMs: clock.wallMs() });
      return cellText(name, value, priority);
    });
    return { cells };
  },
};

/**
 * Formats a table cell for a transcript, such as `Ready = "0/1"`. The name of a wide column is put in parentheses. The
 * values of time columns are omitted, because they depend on the current time.
 */
export function cellText(name: string, value: unknown, priority: number): string {
  const shown = /^(?:age|last seen|first seen|duration|created at|last schedule)$/iu.test(name)
    ? ''
    : ` = ${JSON.stringify(value)}`;
  return priority === 0 ? `${name}${shown}` : `(${name})${shown}`;
}
