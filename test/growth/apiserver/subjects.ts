/** Chooses the generated shapes that the API server is tested with, and the operations for each. */
import { type Kind, kinds, pods } from '@flotilla/api';
import { findCollections } from '../collections.ts';
import { type Items, type Shape, growObject } from '../grow-object.ts';
import { type GeneratedShape, generateShapes } from '../shapes.ts';
import { grownKind } from './custom-kind.ts';
import { type Subject, operationsFor } from './operations.ts';

/** The kinds that can be written. Pods come first, so that the fields that templates share with them are tested there in most ways. */
export const writtenKinds: readonly Kind[] = [pods, ...kinds.filter((kind) => kind !== pods), grownKind].filter(
  (kind) => operationsFor({ kind, subresource: '' }).length > 0,
);

/** The field of a collection → its first kind and path. The same code handles it at most other places, such as in each pod template. */
const firstPlaces = new Map<string, string>();
for (const kind of writtenKinds) {
  for (const { field, path } of findCollections(kind)) {
    // The custom resource has its own code for metadata too.
    const key = kind === grownKind ? path : field;
    if (!firstPlaces.has(key)) firstPlaces.set(key, `${kind.apiVersion} ${kind.kind} ${path}`);
  }
}
const firsts = new Set(firstPlaces.values());

/** Whether a shape is about the first place of its field, or about all of its kind. */
export function isRepresentative({ kind, collection, layout, parts }: GeneratedShape): boolean {
  const isFirst = (path: string): boolean => firsts.has(`${kind.apiVersion} ${kind.kind} ${path}`);
  if (layout === 'siblings')
    return parts.some(({ path }) => isFirst(path) && path.length >= collection.path.lastIndexOf('.'));
  return layout === 'together' || isFirst(collection.path);
}

export function shapesFor(kind: Kind): readonly GeneratedShape[] {
  const all: readonly Items[] = ['valid', 'invalid', 'duplicate', 'long-names'];
  return all.flatMap((items) => generateShapes(kind, { items }));
}

/** Returns a subject for each endpoint that writes a part of the shape. */
export function subjectsForShape(shape: Shape): readonly Subject[] {
  const { kind, name, parts } = shape;
  const endpointOf = (path: string): string => {
    const endpoint = path.startsWith('status.')
      ? 'status'
      : path.startsWith('spec.ephemeralContainers') && 'ephemeralcontainers';
    return kind.resource.subresources.find((one) => one.name === endpoint)?.name ?? '';
  };
  return [...new Set(parts.map(({ path }) => endpointOf(path)))].map((subresource) => ({
    kind,
    name: subresource === '' ? name : `${name}, at /${subresource}`,
    subresource,
    objectAt: (size) => growObject(size === 0 ? { ...shape, parts: [] } : shape, size),
  }));
}
