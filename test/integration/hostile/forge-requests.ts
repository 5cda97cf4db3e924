/**
 * Generates hostile REST requests for fuzzing the API server. They cover all of its inputs: body encodings, patch
 * types, paths, query parameters and headers.
 */
import { type Kind, type Subresource, encodeProtobuf, hasProtobuf } from '@flotilla/api';
import { acceptedObject, forged, pick } from './forge-objects.ts';
import type { Random } from './forge.ts';

export interface ForgedRequest {
  readonly method: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Buffer;
}

export const seedName = 'seed';

export function collectionPath({ apiVersion, namespaced, plural }: Kind): string {
  const root = apiVersion.includes('/') ? `/apis/${apiVersion}` : `/api/${apiVersion}`;
  return `${root}${namespaced ? '/namespaces/default' : ''}/${plural}`;
}

/**
 * Returns a corrupted version of a request body: truncated, with a byte changed or inserted, replaced by deep nesting,
 * or with a duplicate key.
 */
function damaged(random: Random, body: Buffer): Buffer {
  const at = Math.floor(body.length * random());
  switch (Math.floor(random() * 5)) {
    case 0:
      return body.subarray(0, at);
    case 1:
      return Buffer.concat([body.subarray(0, at), Buffer.from([Math.floor(256 * random())]), body.subarray(at + 1)]);
    case 2:
      return Buffer.concat([
        body.subarray(0, at),
        Buffer.from(pick(random, ['[', '{', '"', ',', '\\', '\xff', '&a ', '*a '])),
        body.subarray(at),
      ]);
    case 3:
      return Buffer.from(
        pick(random, ['[', '{"a":', '- ', '{a: ', '\xef\xbb\xbf', '---\n', '%\n']).repeat(Math.ceil(body.length / 4)),
        'latin1',
      );
    default:
      return Buffer.from(body.toString().replace(/"(\w+)":/u, '"$1":1,"$1":'));
  }
}

const jsonType = 'application/json';
const yamlType = 'application/yaml';
const protobufType = 'application/vnd.kubernetes.protobuf';

function encoded(random: Random, object: unknown): Pick<ForgedRequest, 'headers' | 'body'> {
  const type = pick(random, [jsonType, jsonType, yamlType, protobufType]);
  const body = encodeMessage(type, object);
  return { headers: { 'content-type': type }, body: random() < 0.12 ? damaged(random, body) : body };
}

export function encodeMessage(type: string, object: unknown): Buffer {
  // JSON is valid YAML. The leading comment forces the server to use its YAML parser.
  if (type === yamlType) return Buffer.from(`# YAML\n${JSON.stringify(object)}`);
  if (type === protobufType && typeof object === 'object' && object !== null && hasProtobuf(object))
    return encodeProtobuf(object);
  return Buffer.from(JSON.stringify(object) ?? '');
}

const patchForms = ['merge-patch+json', 'strategic-merge-patch+json', 'apply-patch+yaml', 'json-patch+json'];

export function forgePatch(random: Random, kind: Kind, size: number): Pick<ForgedRequest, 'headers' | 'body'> {
  const form = pick(random, patchForms);
  const accepted = acceptedObject(kind, seedName);
  const content =
    form === 'json-patch+json'
      ? operations(random, kind, size)
      : forged(kind.model, form.startsWith('apply') ? accepted : withDirective(random), random, size);
  const body = Buffer.from(JSON.stringify(content) ?? '');
  return { headers: { 'content-type': `application/${form}` }, body: random() < 0.1 ? damaged(random, body) : body };
}

function withDirective(random: Random): unknown {
  if (random() < 0.7) return {};
  return pick<unknown>(random, [
    { $patch: 'delete' },
    { $patch: 'replace', metadata: null },
    { $patch: 7 },
    { $retainKeys: ['a', 1, null] },
    { metadata: { '$deleteFromPrimitiveList/finalizers': 'a', '$setElementOrder/finalizers': [{}] } },
    { spec: { '$setElementOrder/ports': [{ port: {} }, null], ports: [{ $patch: 'merge' }] } },
    { spec: { template: { spec: { containers: [{ name: null }, { name: 'c', $patch: 'replace' }, {}] } } } },
  ]);
}

function operations(random: Random, kind: Kind, size: number): unknown {
  const one = (): unknown => ({
    op: pick(random, ['add', 'remove', 'replace', 'copy', 'move', 'test', 'x', 1]),
    path: pick<unknown>(random, [
      '',
      '/',
      '/spec',
      '/metadata',
      '/metadata/labels/a',
      '/spec/containers/-',
      '/spec/containers/99999999',
      '/__proto__/a',
      '/metadata/~2',
      1,
      '/a'.repeat(size / 4),
    ]),
    from: pick(random, ['', '/spec', '/metadata', '/spec/containers', '/constructor']),
    value: forged(kind.model, {}, random, size / 4),
  });
  if (random() < 0.2) {
    // Build a patch in which each `copy` operation doubles the size of the object.
    return [
      { op: 'add', path: '/metadata/x', value: [1] },
      ...Array.from({ length: Math.min(40, size / 64) }, () => ({
        op: 'copy',
        from: '/metadata',
        path: '/metadata/x/-',
      })),
    ];
  }
  return Array.from({ length: Math.floor(4 * random()) }, one);
}

const queries = {
  fieldValidation: ['Strict', 'Ignore', 'Warn', 'x'],
  fieldManager: ['m', '\0', 'x'.repeat(200)],
  force: ['true', 'x'],
  dryRun: ['All'],
  pretty: ['true'],
};

/**
 * Returns a random query string for a write. It always has `dryRun=All`, so that the stored objects stay the same for
 * the next request.
 */
function writeQuery(random: Random): string {
  const query = new URLSearchParams({ dryRun: 'All' });
  for (const [name, values] of Object.entries(queries)) if (random() < 0.15) query.append(name, pick(random, values));
  return query.toString();
}

export function forgeWrite(random: Random, kind: Kind, size: number): ForgedRequest {
  const collection = collectionPath(kind);
  const query = writeQuery(random);
  // Skip the `proxy` subresource, because its response comes from another server, if it comes at all.
  const subresources = kind.resource.subresources.filter(({ name }) => name !== 'proxy');
  const object = `${collection}/${kind.kind === 'IPAddress' ? '10.96.0.7' : seedName}`;
  const way = random();
  if (way < 0.15 && subresources.length > 0)
    return forgeSubresource(random, pick(random, subresources), `${object}/`, query, size);
  const content = (name: string): unknown => forged(kind.model, acceptedObject(kind, name), random, size);
  if (way < 0.55) return { method: 'POST', path: `${collection}?${query}`, ...encoded(random, content('new')) };
  if (way < 0.7) return { method: 'PUT', path: `${object}?${query}`, ...encoded(random, content(seedName)) };
  return { method: 'PATCH', path: `${object}?${query}`, ...forgePatch(random, kind, size) };
}

function forgeSubresource(
  random: Random,
  { name, model, responseKind, verbs }: Subresource,
  root: string,
  query: string,
  size: number,
): ForgedRequest {
  const method = verbs.includes('create') ? 'POST' : 'PUT';
  const { group, version, kind } = responseKind;
  const type = {
    apiVersion: group === '' ? version : `${group}/${version}`,
    kind,
    metadata: { name: seedName, namespace: 'default' },
  };
  const content = model ? forged(model, type, random, size) : type;
  return { method, path: `${root}${name}?${query}`, ...encoded(random, content) };
}

const selectors = [
  'a=b',
  'a in (',
  'a in (b,c),!d',
  'a notin ()',
  '=',
  ',',
  '!',
  'a=b=c',
  '(',
  'metadata.name=x',
  'metadata.name!=x',
  'spec.nodeName=',
  '__proto__=a',
  'a\\,b=c',
  '\\',
];
const pieces = ['a,', '!a,', 'a in (b),', '(', ',', ' ', 'a=b,', '\\', '=', '-'];

function selector(random: Random, size: number): string {
  return random() < 0.6 ? pick(random, selectors) : pick(random, pieces).repeat(size / 3);
}

const tokenOf = (content: unknown): string =>
  Buffer.from(typeof content === 'string' ? content : JSON.stringify(content)).toString('base64url');

/**
 * Generators of hostile values for the query parameters of reads, by parameter name. Values too long for a URL are
 * tested over gRPC instead.
 */
export const readQueries: Readonly<Record<string, (random: Random) => string>> = {
  labelSelector: (random) => selector(random, 6_000),
  fieldSelector: (random) => selector(random, 6_000),
  resourceVersion: (random) =>
    pick(random, ['0', '1', '-1', '9007199254740991', '9007199254740993', '1e3', 'x', '99999999999999999999', '٣']),
  resourceVersionMatch: (random) => pick(random, ['Exact', 'NotOlderThan', 'x']),
  limit: (random) => pick(random, ['1', '-1', '0', '9007199254740991', 'x', '1.5', '']),
  continue: (random) =>
    pick(random, [
      'x',
      '%%%',
      tokenOf('['.repeat(3_000)),
      tokenOf({ v: 'meta.k8s.io/v1', rv: 1, start: 'a' }),
      tokenOf({ v: 'meta.k8s.io/v1', rv: -1, start: '../../\0' }),
      tokenOf({ v: 'meta.k8s.io/v1', rv: 2 ** 52, start: 'a' }),
      tokenOf({ v: 'meta.k8s.io/v1', rv: 0, start: {} }),
      tokenOf(null),
    ]),
  timeoutSeconds: (random) => pick(random, ['1', '-1', '0', '99999999999', 'x']),
  sendInitialEvents: (random) => pick(random, ['true', 'x', '']),
  allowWatchBookmarks: () => 'true',
  includeObject: (random) => pick(random, ['Object', 'None', 'x']),
  watch: (random) => pick(random, ['true', '0', '']),
};

const accepts = [
  '*/*',
  'application/json;as=Table;g=meta.k8s.io;v=v1',
  'application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1',
  `${protobufType},application/json`,
  `${protobufType};as=Table;g=meta.k8s.io;v=v1`,
  'text/html',
  ';;;=,,,',
  ';a=b'.repeat(2_000),
  ','.repeat(6_000),
  'application/json;__proto__=1;as=__proto__',
];

function readHeaders(random: Random): Record<string, string> {
  return {
    accept: pick(random, accepts),
    ...(random() < 0.2 && { 'accept-encoding': pick(random, ['gzip', 'x', ',gzip;q=0', 'gzip,'.repeat(2_000)]) }),
    ...(random() < 0.1 && {
      'content-type': pick(random, ['', 'x/y', 'application/json; charset=\x80', ';'.repeat(5_000)]),
    }),
    ...(random() < 0.05 && { 'if-none-match': '"'.repeat(3_000) }),
    ...(random() < 0.05 && { 'user-agent': '/'.repeat(5_000) }),
    ...(random() < 0.05 && { 'impersonate-user': 'x' }),
    ...(random() < 0.05 && {
      authorization: pick(random, ['Bearer', 'Bearer x', 'Basic \x80', `Bearer ${'x'.repeat(6_000)}`]),
    }),
  };
}

const oddPaths = [
  '/%',
  '//',
  '/api//',
  '/apis/%2e%2e/v1/pods',
  '/api/v1/%00',
  '/__proto__',
  '/constructor',
  '/apis/__proto__/v1',
  '/openapi/v3/__proto__',
  '/openapi/v3/apis/apps/v1?hash=x',
  '/healthz/constructor',
  '/readyz/__proto__',
  '/livez?verbose',
  '/version/',
  '/metrics',
  '*',
  '/'.repeat(6_000),
  '/a'.repeat(3_000),
  '/api/v1/namespaces/default/pods/a/b/c/d',
  '/api/v1/watch/pods',
  '/%f0%28%8c%28',
];

/**
 * The maximum size of a forged request's path and headers, in bytes. A server may reject a larger head with 431 and closes
 * the connection, which a client that is still writing sees as a reset.
 */
const headMaxBytes = 15_000;

export function forgeRead(random: Random, kinds: readonly Kind[]): ForgedRequest {
  const kind = pick(random, kinds);
  const collection = collectionPath(kind);
  const query = new URLSearchParams();
  for (const [name, valueOf] of Object.entries(readQueries)) if (random() < 0.15) query.append(name, valueOf(random));
  // Override `timeoutSeconds`, so that every watch ends after one second.
  if (query.has('watch')) query.set('timeoutSeconds', '1');
  const method = pick(random, ['GET', 'GET', 'GET', 'HEAD', 'OPTIONS', 'TRACE', 'X', 'DELETE']);
  const path =
    random() < 0.2
      ? pick(random, oddPaths)
      : pick(random, [collection, collection, `${collection}/${seedName}`, `${collection}/%20`, `${collection}/..`]);
  if (method === 'DELETE') query.set('dryRun', 'All');
  const text = query.toString();
  const headers = readHeaders(random);
  const headBytes = path.length + text.length + Object.values(headers).join('').length;
  return {
    method,
    path: text === '' ? path : `${path}${path.includes('?') ? '&' : '?'}${text}`,
    headers: headBytes > headMaxBytes ? {} : headers,
    body: Buffer.alloc(0),
  };
}
