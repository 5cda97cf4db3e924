/**
 * Describes the URL paths and operations of a kind, independent of the OpenAPI version. There is one path item for each
 * URL and one operation for each verb, with the parameters that kubectl looks for. `paths.ts` renders the result as
 * OpenAPI v3, and `v2/paths.ts` as v2.
 */
import type { GroupVersionKind, Kind } from '../kind.ts';
import type { Strategy, Subresource, Verb } from '../resource.ts';
import { loadModel } from '../schema/model-of.ts';
import { servedSubresources } from '../served-version.ts';
import { listModel } from '../object.ts';
import { supportedPatchTypes } from '../patch/patch-object.ts';
import type { Model } from '../schema/schema.ts';
import { patchModelName } from './published-models.ts';

type Action = 'list' | 'post' | 'get' | 'put' | 'patch' | 'delete' | 'deletecollection';
export type Method = 'get' | 'put' | 'post' | 'delete' | 'patch';

export interface Parameter {
  readonly name: string;
  readonly in: 'path' | 'query';
  readonly type: 'string' | 'boolean' | 'integer';
  readonly description: string;
}

export interface Body {
  readonly contentTypes: readonly string[];
  /** The name of the request body's model. */
  readonly model: string;
  readonly required: boolean;
}

export interface Operation {
  readonly method: Method;
  readonly action: Action;
  readonly gvk: GroupVersionKind;
  readonly tag: string;
  readonly id: string;
  readonly description: string;
  readonly parameters: readonly Parameter[];
  readonly body: Body | undefined;
  /** The name of the response body's model. Undefined if the response is plain text, as for logs. */
  readonly answer: string | undefined;
}

export interface PathItem {
  readonly operations: readonly Operation[];
  /** The parameters shared by all operations on this path. */
  readonly parameters: readonly Parameter[];
}

export const jsonType = 'application/json';
export const textType = 'text/plain';

function query(name: string, type: Parameter['type'], description: string): Parameter {
  return { name, in: 'query', type, description };
}

const pretty = query('pretty', 'string', 'If true, the output is pretty-printed.');
const dryRun = query('dryRun', 'string', 'If All, the request is processed but the result is not stored.');
const fieldManager = query(
  'fieldManager',
  'string',
  'The name of the client that makes the change, as recorded in managedFields.',
);
const fieldValidation = query(
  'fieldValidation',
  'string',
  'How unknown and duplicate fields are handled: Ignore, Warn or Strict.',
);
const force = query('force', 'boolean', 'Take over fields that another manager owns; for apply only.');
const deleteParameters = [
  dryRun,
  query(
    'gracePeriodSeconds',
    'integer',
    'Seconds that the object has to terminate gracefully. 0 deletes it immediately.',
  ),
  query('propagationPolicy', 'string', 'How dependents are garbage collected: Orphan, Background or Foreground.'),
];
const listParameters = [
  query(
    'allowWatchBookmarks',
    'boolean',
    'Allow a watch to send BOOKMARK events, which only advance the resourceVersion.',
  ),
  query('continue', 'string', 'The continue token from the previous page of results.'),
  query('fieldSelector', 'string', 'Only objects whose fields match.'),
  query('labelSelector', 'string', 'Only objects whose labels match.'),
  query('limit', 'integer', 'The maximum number of objects in one page of results.'),
  query('resourceVersion', 'string', 'The resourceVersion to list at, or after which to start the watch.'),
  query('resourceVersionMatch', 'string', 'How resourceVersion is interpreted: Exact or NotOlderThan.'),
  query('sendInitialEvents', 'boolean', 'Begin a watch with events for all existing objects.'),
  query('timeoutSeconds', 'integer', 'End the watch after this many seconds.'),
  query('watch', 'boolean', 'Stream changes instead of listing.'),
];
const parametersOf: Readonly<Record<Action, readonly Parameter[]>> = {
  list: listParameters,
  get: [],
  post: [dryRun, fieldManager, fieldValidation],
  put: [dryRun, fieldManager, fieldValidation],
  patch: [dryRun, fieldManager, fieldValidation, force],
  delete: deleteParameters,
  deletecollection: [...deleteParameters, ...listParameters],
};

interface OperationTarget {
  readonly gvk: GroupVersionKind;
  readonly tag: string;
  readonly id: string;
  /** The model of the request or response body. Undefined if the body is plain text, as for logs. */
  readonly model: Model | undefined;
  readonly patchTypes: readonly string[];
  /** Whether a delete returns the deleted object or a Status. Absent for a subresource. */
  readonly deleteAnswer?: Strategy['deleteAnswer'];
}

function bodyOf(action: Action, { model, patchTypes }: OperationTarget): Body | undefined {
  if (action === 'patch') return { contentTypes: patchTypes, model: patchModelName, required: true };
  if (action === 'delete' || action === 'deletecollection')
    return { contentTypes: [jsonType], model: loadModel('meta/v1', 'DeleteOptions').name, required: false };
  if ((action === 'post' || action === 'put') && model)
    return { contentTypes: [jsonType], model: model.name, required: true };
  return undefined;
}

const methods: Readonly<Record<Action, Method>> = {
  list: 'get',
  get: 'get',
  post: 'post',
  put: 'put',
  patch: 'patch',
  delete: 'delete',
  deletecollection: 'delete',
};

function answerOf(action: Action, { model, deleteAnswer }: OperationTarget): string | undefined {
  const isStatus = action === 'deletecollection' || (action === 'delete' && deleteAnswer !== 'object');
  return isStatus ? loadModel('meta/v1', 'Status').name : model?.name;
}

function operation(action: Action, target: OperationTarget): Operation {
  return {
    method: methods[action],
    action,
    gvk: target.gvk,
    tag: target.tag,
    id: `${action}${target.id}`,
    description: `${action} of ${target.gvk.kind}`,
    parameters: parametersOf[action],
    body: bodyOf(action, target),
    answer: answerOf(action, target),
  };
}

const actionsOfVerb: Readonly<Record<Verb, Action | undefined>> = {
  create: 'post',
  delete: 'delete',
  deletecollection: 'deletecollection',
  get: 'get',
  list: 'list',
  patch: 'patch',
  update: 'put',
  watch: undefined,
};
const collectionActions = new Set<Action>(['list', 'post', 'deletecollection']);

function pathItem(
  actions: readonly Action[],
  targetOf: (action: Action) => OperationTarget,
  parameters: readonly Parameter[],
): PathItem {
  return {
    operations: actions.map((action) => operation(action, targetOf(action))),
    parameters: [...parameters, pretty],
  };
}

const nameParameter: Parameter = { name: 'name', in: 'path', type: 'string', description: 'Name of the object.' };
const namespaceParameter: Parameter = {
  name: 'namespace',
  in: 'path',
  type: 'string',
  description: 'Namespace of the object.',
};

/** Returns the URL prefix of a group version, for example `/api/v1` or `/apis/apps/v1`. */
export function groupVersionRoot(apiVersion: string): string {
  return apiVersion.includes('/') ? `/apis/${apiVersion}` : `/api/${apiVersion}`;
}

function subresourceItem(kind: Kind, { name, responseKind, verbs, model }: Subresource): PathItem {
  const actions = verbs.flatMap((verb) => actionsOfVerb[verb] ?? []);
  const id = `${kind.apiVersion}${kind.kind}/${name}`;
  const target = { gvk: responseKind, tag: kind.apiVersion, id, model, patchTypes: supportedPatchTypes(kind) };
  return pathItem(actions, () => target, kind.namespaced ? [nameParameter, namespaceParameter] : [nameParameter]);
}

/** Returns the path items of a kind and its subresources, keyed by URL path. */
export function buildPathItems(row: Kind): Readonly<Record<string, PathItem>> {
  const { group, version, kind, apiVersion, plural, namespaced, model } = row;
  const root = groupVersionRoot(apiVersion);
  const collection = namespaced ? `${root}/namespaces/{namespace}/${plural}` : `${root}/${plural}`;
  const scope = namespaced ? [namespaceParameter] : [];
  const actions = row.resource.verbs.flatMap((verb) => actionsOfVerb[verb] ?? []);
  const target = (id: string, body: Model): OperationTarget => ({
    gvk: { group, version, kind },
    tag: apiVersion,
    id,
    model: body,
    patchTypes: supportedPatchTypes(row),
    deleteAnswer: row.resource.strategy.deleteAnswer,
  });
  const one = target(`${apiVersion}${kind}`, model);
  const many = target(`${apiVersion}${kind}`, listModel(model));
  const manyOfAll = target(`${apiVersion}${kind}ForAllNamespaces`, listModel(model));
  const onCollection = actions.filter((action) => collectionActions.has(action));
  const onObject = actions.filter((action) => !collectionActions.has(action));
  return {
    ...(namespaced && actions.includes('list') && { [`${root}/${plural}`]: pathItem(['list'], () => manyOfAll, []) }),
    [collection]: pathItem(onCollection, (action) => (action === 'list' ? many : one), scope),
    ...(onObject.length > 0 && {
      [`${collection}/{name}`]: pathItem(onObject, () => one, [nameParameter, ...scope]),
    }),
    ...Object.fromEntries(
      servedSubresources(row).map((sub) => [`${collection}/{name}/${sub.name}`, subresourceItem(row, sub)]),
    ),
  };
}
