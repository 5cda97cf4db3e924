/**
 * Sends the same requests for random CustomResourceDefinitions and their objects to both API servers, and returns the
 * differences between the responses. A single definition is updated in each round, because the real server takes two
 * seconds to start serving a new one.
 */
import { isDeepStrictEqual } from 'node:util';
import { inOrder } from '@flotilla/api';
import { seededRandomness } from '@flotilla/base';
import { type Draw, pick, schema, value } from './draw.ts';
import { type Answer, type Ask, type Json, type Request, type Sides, definitions } from './sides.ts';

export interface Difference {
  readonly schema: Json;
  readonly request: Request;
  readonly ours: unknown;
  readonly theirs: unknown;
}

const things = '/apis/example.com/v1/namespaces/default/things';

function definition(spec: Json, round: number): Json {
  const openAPIV3Schema = {
    type: 'object',
    properties: { spec, status: spec, round: { type: 'integer', default: round } },
  };
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: 'things.example.com' },
    spec: {
      group: 'example.com',
      scope: 'Namespaced',
      names: { plural: 'things', kind: 'Thing' },
      versions: [
        { name: 'v1', served: true, storage: true, schema: { openAPIV3Schema }, subresources: { status: {} } },
      ],
    },
  };
}

/**
 * Normalizes a response for comparison. It removes values that differ between any two servers, and sorts the lists
 * whose order Kubernetes does not define.
 */
function plain({ code, json }: Answer): unknown {
  if (json['kind'] !== 'Status') return { code, object: withoutIdentity(json) };
  const { reason, message = '', details } = json;
  const causes = (details as { readonly causes?: readonly Json[] } | undefined)?.causes;
  // Drop the list of errors, because if there are several, the Go server reports those that it finds first, in no fixed
  // order.
  const text = String(message).replace(/: errors:.*/su, '');
  // Ignore the status code here: for an applied configuration that violates its schema, Kubernetes returns 500 and
  // Flotilla returns 400.
  if (text.startsWith('failed to create typed patch object')) return { message: text };
  if (!causes) return { code, reason, message: text };
  const texts = causes.map((cause) => JSON.stringify(withoutPatched(cause), Object.keys(cause).sort()));
  // Strip the timestamp from each cause, because only some Kubernetes releases report when a field was set.
  return { code, reason, causes: texts.map((cause) => cause.replace(/ at \d{4}-[\d:TZ-]+/u, '')).sort() };
}

/**
 * Removes the quoted value from the error cause of an invalid patch, because Kubernetes quotes the patched object there
 * and Flotilla quotes the patch.
 */
function withoutPatched(cause: Json): Json {
  if (cause['field'] !== 'patch') return cause;
  return { ...cause, message: String(cause['message']).replace(/^Invalid value: ".*": /su, '') };
}

function withoutIdentity(json: Json): Json {
  const {
    uid: _,
    resourceVersion: _version,
    creationTimestamp: _time,
    managedFields,
    ...metadata
  } = json['metadata'] as Json;
  const managers = (managedFields as readonly Json[] | undefined)?.map(({ time: _moment, ...entry }) => {
    return JSON.stringify(inOrder(entry));
  });
  return { ...json, metadata: { ...metadata, managers: managers?.toSorted() } };
}

async function define(ask: Ask, spec: Json, round: number): Promise<Answer> {
  const path = `${definitions}/things.example.com`;
  const { code, json } = await ask({ method: 'GET', path });
  const wanted = definition(spec, round);
  if (code === 404) return ask({ method: 'POST', path: definitions, body: wanted });
  const { resourceVersion } = json['metadata'] as Json;
  const metadata = { ...(wanted['metadata'] as Json), resourceVersion };
  return ask({ method: 'PUT', path, body: { ...wanted, metadata } });
}

/**
 * Waits until the server uses the given round's CustomResourceDefinition. Each round's schema has the round number as
 * the default of its `round` field, so a dry-run create shows which schema is in use.
 */
async function untilServed(ask: Ask, round: number): Promise<void> {
  const body = { apiVersion: 'example.com/v1', kind: 'Thing', metadata: { name: 'probe' } };
  for (;;) {
    const { json } = await ask({ method: 'POST', path: `${things}?dryRun=All`, body });
    if (json['round'] === round) return;
  }
}

function requestOn(draw: Draw, spec: Json): Request {
  const name = pick(draw, ['x', 'y', 'z']);
  const path = `${things}/${name}`;
  const body = {
    apiVersion: 'example.com/v1',
    kind: 'Thing',
    metadata: { name, ...(draw() < 0.2 && { labels: { a: 'b' }, odd: 1 }) },
    spec: value(draw, spec),
    ...(draw() < 0.2 && { status: value(draw, spec) }),
  };
  const strict = draw() < 0.2 ? '?fieldValidation=Strict' : '';
  switch (pick(draw, ['create', 'create', 'merge', 'json', 'apply', 'apply', 'status', 'delete'])) {
    case 'create':
      return { method: 'POST', path: things + strict, body };
    case 'merge':
      return { method: 'PATCH', path: path + strict, body: { spec: body.spec }, type: 'application/merge-patch+json' };
    case 'json': {
      const change = [{ op: 'add', path: '/spec', value: body.spec }];
      return { method: 'PATCH', path, body: change, type: 'application/json-patch+json' };
    }
    case 'apply': {
      const query = `?fieldManager=${pick(draw, ['one', 'two'])}&force=${draw() < 0.5}`;
      return { method: 'PATCH', path: path + query, body, type: 'application/apply-patch+yaml' };
    }
    case 'status': {
      const change = { status: value(draw, spec), spec: { ignored: true } };
      return { method: 'PATCH', path: `${path}/status`, body: change, type: 'application/merge-patch+json' };
    }
    default:
      return { method: 'DELETE', path };
  }
}

export async function compareSides(
  { ours, theirs }: Sides,
  { seed, rounds, requests }: { readonly seed: number; readonly rounds: number; readonly requests: number },
): Promise<readonly Difference[]> {
  const randomness = seededRandomness(seed);
  const draw: Draw = () => randomness.next();
  const differences: Difference[] = [];
  const ask = async (spec: Json, request: Request): Promise<void> => {
    const answers = await Promise.all([ours(request), theirs(request)]);
    note(spec, request, answers);
  };
  const note = (spec: Json, request: Request, [own, other]: readonly [Answer, Answer]): void => {
    const [a, b] = [plain(own), plain(other)];
    if (!isDeepStrictEqual(a, b)) differences.push({ schema: spec, request, ours: a, theirs: b });
  };
  for (let round = 1; round <= rounds; round++) {
    const spec = schema(draw, 3);
    const [own, other] = await Promise.all([define(ours, spec, round), define(theirs, spec, round)]);
    if (own.code >= 300 || other.code >= 300) {
      note(spec, { method: 'PUT', path: definitions, body: definition(spec, round) }, [own, other]);
      continue;
    }
    await Promise.all([untilServed(ours, round), untilServed(theirs, round)]);
    for (let left = requests; left > 0; left--) await ask(spec, requestOn(draw, spec));
    for (const name of ['x', 'y', 'z']) await ask(spec, { method: 'DELETE', path: `${things}/${name}` });
  }
  return differences;
}
