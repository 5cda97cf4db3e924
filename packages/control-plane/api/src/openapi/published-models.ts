/**
 * Determines which models appear in the OpenAPI documents, and which kinds have each model as their top-level type.
 * This is the same for OpenAPI v2 and v3.
 */
import type { GroupVersionKind, Kind } from '../kind.ts';
import { gitVersion } from '../kubernetes-version.ts';
import { listModel } from '../object.ts';
import { loadModel } from '../schema/model-of.ts';
import type { Model, PublishedSchema, Schema } from '../schema/schema.ts';
import { type DescribedModel, type Descriptions, describedModel } from './descriptions.ts';
import { servedSubresources, servesVerb } from '../served-version.ts';
import type { Steps } from '../steps.ts';

/**
 * The model names of Patch and WatchEvent. No generated model describes these two protocol types, so their schemas are
 * written by hand below.
 */
export const patchModelName = 'io.k8s.apimachinery.pkg.apis.meta.v1.Patch';
const watchEventModelName = 'io.k8s.apimachinery.pkg.apis.meta.v1.WatchEvent';
export const protocolModels = {
  [patchModelName]: { description: 'A patch. The Content-Type header determines its format.', type: 'object' },
  [watchEventModelName]: {
    description: 'One change that a watch reports.',
    type: 'object',
    required: ['type', 'object'],
    properties: { type: { type: 'string' }, object: { type: 'object' } },
  },
} as const;

export const publishedInfo = { title: 'Flotilla', version: gitVersion } as const;

export interface PublishedModel {
  readonly model: DescribedModel;
  readonly gvks: readonly GroupVersionKind[];
  /** A ready-made schema to publish instead of the schema derived from the model's fields. */
  readonly own: PublishedSchema | undefined;
}

/** Renders the models of `kinds`, and all models that they reference directly or indirectly, each in a step. */
export function* publishedSchemas<T>(
  kinds: readonly Kind[],
  descriptions: Descriptions,
  render: (model: PublishedModel) => T,
): Steps<Readonly<Record<string, T>>> {
  const found = new Map<string, Model>();
  for (const root of rootModels(kinds)) {
    addReachable(root, found);
    yield;
  }
  const gvks = modelKinds(kinds);
  const schemas: Record<string, T> = {};
  for (const [name, model] of found) {
    schemas[name] = render({
      model: describedModel(model, descriptions),
      gvks: gvks.get(name) ?? [],
      own: model.published,
    });
    yield;
  }
  return schemas;
}

/** Renders the paths of each kind in a step. */
export function* publishedPaths<T>(
  kinds: readonly Kind[],
  render: (kind: Kind) => Readonly<Record<string, T>>,
): Steps<Readonly<Record<string, T>>> {
  const paths: Record<string, T> = {};
  for (const kind of kinds) {
    Object.assign(paths, render(kind));
    yield;
  }
  return paths;
}

function modelKinds(kinds: readonly Kind[]): Map<string, GroupVersionKind[]> {
  const byModel = new Map<string, GroupVersionKind[]>();
  const add = (model: Model, gvk: GroupVersionKind): void => {
    byModel.set(model.name, [...(byModel.get(model.name) ?? []), gvk]);
  };
  for (const row of kinds) {
    const { group, version, kind, listKind, model } = row;
    add(model, { group, version, kind });
    add(listModel(model), { group, version, kind: listKind });
    for (const { responseKind, model: body } of servedSubresources(row)) {
      if (body && !byModel.has(body.name)) add(body, responseKind);
    }
  }
  return byModel;
}

function rootModels(kinds: readonly Kind[]): readonly Model[] {
  const ofKinds = kinds.flatMap((kind) => [
    kind.model,
    ...(servesVerb(kind, '', 'list') ? [listModel(kind.model)] : []),
    ...servedSubresources(kind).flatMap((subresource) => subresource.model ?? []),
  ]);
  return [...ofKinds, loadModel('meta/v1', 'DeleteOptions'), loadModel('meta/v1', 'Status')];
}

/** Adds every model that is reachable from a schema, through fields, to `found`. */
function addReachable(schema: Schema, found: Map<string, Model>): void {
  if (schema.type === 'list') return addReachable(schema.items, found);
  if (schema.type === 'map') return addReachable(schema.values, found);
  if (schema.type !== 'model' || found.has(schema.name)) return;
  found.set(schema.name, schema);
  // The model's fields are not visited if it has a ready-made OpenAPI schema (`published`), because such a schema
  // references no model other than `ObjectMeta`.
  if (schema.published) return addReachable(loadModel('meta/v1', 'ObjectMeta'), found);
  for (const field of Object.values(schema.fields)) addReachable(field.schema, found);
}
