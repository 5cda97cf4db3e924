/**
 * Selects the kinds and the "shapes" (the ways in which an object can be large) that the API server's growth tests use.
 * Each shape is turned into test subjects, which build the object at any size.
 */
import { type Kind, kinds, pods } from '@flotilla/api';
import { findCollections } from '../collections.ts';
import { type Items, type Shape, growObject } from '../grow-object.ts';
import { type GeneratedShape, generateShapes } from '../shapes.ts';
import { grownKind } from './custom-kind.ts';
import { type Subject, operationsFor } from './operations.ts';

/**
 * The kinds that clients can create or update. Pod comes first, so that the fields it shares with pod templates get
 * their most thorough tests on Pod.
 */
export const writtenKinds: readonly Kind[] = [pods, ...kinds.filter((kind) => kind !== pods), grownKind].filter(
  (kind) => operationsFor({ kind, subresource: '' }).length > 0,
);

/**
 * Maps the field of each collection, such as `Container.env`, to the first kind and path at which it occurs. Only that
 * occurrence is tested thoroughly, because the same code usually handles the others, for example in each pod template.
 */
const firstPlaces = new Map<string, string>();
for (const kind of writtenKinds) {
  for (const { field, path } of findCollections(kind)) {
    // Key the custom resource's lists and maps by path, so that each is a first occurrence and is tested thoroughly.
    // Not even its metadata shares code with built-in kinds.
    const key = kind === grownKind ? path : field;
    if (!firstPlaces.has(key)) firstPlaces.set(key, `${kind.apiVersion} ${kind.kind} ${path}`);
  }
}
const firsts = new Set(firstPlaces.values());

/**
 * Returns true if a shape (a choice of lists and maps to enlarge) should be tested thoroughly: it grows the first
 * occurrence of a field, or all collections of its kind together.
 */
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

/**
 * Returns the test subjects for `shape`, which describes an object with large lists and maps. There is one subject for
 * each endpoint (the main resource or a subresource) through which those fields are written.
 */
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
