/**
 * This file serves the shadow API, through which users read and write templates at
 * `/apis/shadow/v1alpha1/[namespaces/NAMESPACE/]PLURAL[/NAME[/scale]]`. The API server has already authorized each
 * request based on its path, so ambiguous paths are rejected here.
 */
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { unescape } from 'node:querystring';
import {
  ApiError,
  type DeleteOptions,
  type Kind,
  type Target,
  badRequest,
  decodeProtobuf,
  forbidden,
  internalError,
  isProtobuf,
  methodNotAllowed,
  parseJson,
  queryFlag,
  requestEntityTooLarge,
  groupResourceOf,
  servedPart,
  subjectAccessReviews,
  unknownResource,
} from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import {
  type Clock,
  type JsonObject,
  createTtlCache,
  isRecord,
  errorMessageOf,
  stringifyExactJson,
} from '@flotilla/base';
import { sendJson } from '../../clusters/json-http.ts';
import { templateMaxBytes } from '../kinds/objects.ts';
import { fleetRight, onlyAdministrators, privilegedKinds } from '../kinds/rights.ts';
import { builtinShadowKinds, customShadowKinds, shadowDiscovery } from './shadow-kinds.ts';
import { type TemplateStore, createTemplateStore } from './template-store.ts';

const root = '/apis/shadow/v1alpha1';
const route = /^(?:\/namespaces\/([-a-z0-9]{1,63}))?\/([-a-z0-9]+)(?:\/([^/]+)(?:\/(scale))?)?$/;
const bodyMaxBytes = 2 * templateMaxBytes;
const maxWarnings = 10;
const operations = { POST: 'create', PUT: 'update', PATCH: 'patch' } as const;

interface Call {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly query: URLSearchParams;
  readonly target: Target;
  readonly subresource: string;
  readonly body: Body;
}

interface Body {
  readonly json: string;
  /** The fields of the parsed body. Empty if the body is not a JSON object. */
  readonly fields: JsonObject;
}

/**
 * Returns the HTTP handler of the shadow API, through which users read and write templates. The handler assumes that
 * each request is already authenticated and authorized for its path, so pass it only requests that come from the API
 * server.
 */
export function createShadowApi({ client, clock }: { readonly client: ApiClient; readonly clock: Clock }) {
  const store = createTemplateStore(client, clock);
  const cache = createTtlCache<readonly Kind[]>({ clock, capacity: 1, ttlMs: () => 1000 });
  const custom = () => cache.get('', () => customShadowKinds(client));

  const kindOf = async (plural: string, { fields }: Body): Promise<Kind | undefined> => {
    const isNamed = (kind: Kind): boolean => kind.plural === plural;
    const builtin = builtinShadowKinds().filter(isNamed);
    const kinds = builtin.length > 0 ? builtin : (await custom()).filter(isNamed);
    return (
      kinds.find(({ group, apiVersion }) => group === kinds[0]?.group && apiVersion === fields['apiVersion']) ??
      kinds[0]
    );
  };

  const serve = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const [path = '', ...search] = (request.url ?? '').split('?');
    if (path === root) return sendJson(response, 200, shadowDiscovery([...builtinShadowKinds(), ...(await custom())]));
    const [, namespace = '', plural = '', encodedName = '', subresource = ''] =
      route.exec(path.slice(root.length)) ?? [];
    const name = unescape(encodedName);
    const body = await readBody(request);
    const kind = await kindOf(plural, body);
    const isList = request.method === 'GET' && name === '';
    const isInScope = kind?.namespaced ? namespace !== '' || isList : namespace === '';
    if (!path.startsWith(root) || !kind || !isInScope || /[/%]|^\.\.?$/.test(name)) throw unknownResource();
    const call = {
      request,
      response,
      query: new URLSearchParams(search.join('?')),
      target: { kind, namespace, name },
      subresource,
      body,
    };
    if (isList) return listOrWatch(store, call);
    if (request.method !== 'GET' && privilegedKinds.includes(kind.kind)) await requireFleetAdministrator(client, call);
    sendJson(response, request.method === 'POST' ? 201 : 200, await answer(store, call));
  };

  return (request: IncomingMessage, response: ServerResponse): Promise<void> =>
    serve(request, response).catch((error: unknown) => {
      const { status } = error instanceof ApiError ? error : internalError(error);
      if (response.headersSent) response.end(`${JSON.stringify({ type: 'ERROR', object: status })}\n`);
      else sendJson(response, status.code ?? 500, status);
    });
}

/**
 * Checks that the requesting user is a fleet administrator, that is, may deploy anything to any cluster. Templates of
 * privileged kinds need this check: an administrator's Subscription may deploy a RoleBinding or a quota from a tenant's
 * namespace, so the tenant must not be able to change that template.
 * @throws ApiError Forbidden if the user is not a fleet administrator
 */
async function requireFleetAdministrator(client: ApiClient, { request, target }: Call): Promise<void> {
  const { 'x-remote-user': [user] = [], 'x-remote-group': groups } = request.headersDistinct;
  const { status } = await client.resource(subjectAccessReviews).create({
    apiVersion: 'authorization.k8s.io/v1',
    kind: 'SubjectAccessReview',
    metadata: { name: '' },
    spec: { user, groups, resourceAttributes: fleetRight },
  });
  if (status?.allowed !== true)
    throw forbidden(groupResourceOf(target), target.name, `${onlyAdministrators} write a template of this kind`);
}

async function readBody(request: IncomingMessage): Promise<Body> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of request as AsyncIterable<Buffer>)
    if ((size += chunk.length) <= bodyMaxBytes) chunks.push(chunk);
  if (size > bodyMaxBytes) throw requestEntityTooLarge(`limit is ${bodyMaxBytes}`);
  const bytes = Buffer.concat(chunks);
  try {
    const json = isProtobuf(bytes) ? stringifyExactJson(decodeProtobuf(bytes)) : bytes.toString();
    const value = json && parseJson(json);
    return { json, fields: isRecord(value) ? value : {} };
  } catch (error) {
    throw badRequest(`the body must be JSON or protobuf: ${errorMessageOf(error)}`, error);
  }
}

async function answer(
  store: TemplateStore,
  { request, response, query, target, subresource, body }: Call,
): Promise<unknown> {
  const { method = '', headers } = request;
  const part = servedPart(target.kind, subresource);
  if (!part) throw unknownResource();
  if ((method === 'POST') !== (target.name === '')) throw methodNotAllowed(groupResourceOf(target), method);
  if (method === 'GET')
    return subresource ? part.view(target.kind.resource.defaults(await store.get(target))) : store.get(target);
  if (method === 'DELETE' && !subresource) {
    const options = body.fields as DeleteOptions;
    return store.delete(target, options, { dryRun: query.has('dryRun') || Boolean(options.dryRun?.length) });
  }
  if (method !== 'POST' && method !== 'PUT' && method !== 'PATCH')
    throw methodNotAllowed(groupResourceOf(target), method);
  const warnings = new Set<string>();
  const validation = query.get('fieldValidation');
  const written = await store.write(
    {
      operation: operations[method],
      target,
      subresource,
      body: body.json,
      contentType: headers['content-type'] ?? '',
      fieldManager: query.get('fieldManager') ?? headers['user-agent']?.split('/')[0] ?? '',
      force: queryFlag(query, 'force') ?? false,
      fieldValidation: validation === 'Strict' || validation === 'Ignore' ? validation : 'Warn',
      warn: (text) => warnings.add(`299 - ${JSON.stringify(text.slice(0, 256).replace(/[^ -~]/g, '?'))}`),
    },
    { dryRun: query.has('dryRun') },
  );
  response.setHeader('warning', [...warnings].slice(0, maxWarnings));
  return written;
}

async function listOrWatch(store: TemplateStore, { response, query, target }: Call): Promise<void> {
  const closed = new AbortController();
  response.once('close', () => closed.abort());
  if (response.destroyed) return;
  const { signal } = closed;
  const [labelSelector, fieldSelector, resourceVersion] = ['labelSelector', 'fieldSelector', 'resourceVersion'].map(
    (name) => query.get(name) ?? undefined,
  );
  const options = { labelSelector, fieldSelector, resourceVersion, signal };
  if (!queryFlag(query, 'watch')) return sendJson(response, 200, await store.list(target, options));
  if (queryFlag(query, 'sendInitialEvents'))
    throw badRequest('sendInitialEvents is not supported: list, and then watch');
  response.writeHead(200, { 'content-type': 'application/json' }).flushHeaders();
  for await (const event of store.watch(target, {
    ...options,
    timeoutSeconds: Number(query.get('timeoutSeconds')) || undefined,
  })) {
    if (!response.write(`${stringifyExactJson(event)}\n`)) await once(response, 'drain', { signal });
  }
  response.end();
}
