/**
 * The ways in which the objects of a kind can be large. For each list or map there are shapes in which it grows:
 *
 * - **alone**, with the collections that its items refer to: N mounts and N volumes;
 * - **along** each collection around it: N containers, each with a variable of its own;
 * - **with its siblings** and the collections around them: N containers, of which the first has N variables, N mounts and N ports.
 *
 * In one more shape everything grows together. Work on each pair of items of two collections shows in the last two.
 */
import type { Kind } from '@flotilla/api';
import { type Collection, enclosingPaths, findCollections } from './collections.ts';
import { type GrownPart, type Items, type Shape, admitObject, growObject } from './grow-object.ts';
import { companions } from './valid-values.ts';

type Layout = 'alone' | 'along' | 'siblings' | 'together';

export interface GeneratedShape extends Shape {
  readonly layout: Layout;
  /** The collection that the shape is about; the first one if there are several. */
  readonly collection: Collection;
}

interface ShapeOptions {
  /** Default: `valid`. */
  readonly items?: Items;
  /** As in `growObject`. */
  readonly base?: object;
}

/**
 * Returns the shapes of a kind. Those with `valid` items are accepted at the size 3, so collections that exclude each other don't grow
 * together. Some collections have a maximum size: `largestValidSize` finds it.
 */
export function generateShapes(kind: Kind, { items = 'valid', base }: ShapeOptions = {}): readonly GeneratedShape[] {
  const collections = findCollections(kind).filter(({ type }) => items !== 'duplicate' || type === 'list');
  const paths = new Set(findCollections(kind).map(({ path }) => path));
  const expand = (part: GrownPart): readonly GrownPart[] => withCompanions(part, paths);
  const isAccepted = (parts: readonly GrownPart[], size: number): boolean =>
    items !== 'valid' || isValidAt({ kind, name: '', parts, items }, size, base);
  // Finding the collections that can grow together is costly, and most callers take a sample.
  const shape = (
    layout: Layout,
    collection: Collection,
    title: string,
    findParts: () => readonly GrownPart[],
  ): GeneratedShape => {
    let parts: readonly GrownPart[] | undefined;
    const name = `${kind.apiVersion} ${kind.kind} ${title}, ${items}`;
    return {
      kind,
      name,
      items,
      layout,
      collection,
      get parts() {
        return (parts ??= findParts());
      },
    };
  };
  // A collection with a maximum size would keep all the others small.
  const unbounded = collections.filter(({ path }) => isAccepted(expand({ path }), boundedBelow));
  const combined = (members: readonly string[]): readonly GrownPart[] =>
    members.reduce<readonly GrownPart[]>((parts, path) => {
      const more = [...parts, ...expand({ path })];
      return isAccepted(more, 3) ? more : parts;
    }, []);
  const isUnbounded = (path: string): boolean => unbounded.some((one) => one.path === path);

  const single = collections.flatMap((collection) => {
    const { path } = collection;
    const spread = items === 'long-names' ? [] : enclosingPaths(path);
    return [
      shape('alone', collection, path, () => expand({ path })),
      ...spread.map((along) => shape('along', collection, `${path} along ${along}`, () => expand({ path, along }))),
    ];
  });
  const families = unbounded.flatMap((collection) => {
    const parent = parentPath(collection.path);
    const siblings = unbounded.filter(({ path }) => parentPath(path) === parent).map(({ path }) => path);
    const members = [...enclosingPaths(collection.path).filter(isUnbounded), ...siblings];
    if (siblings[0] !== collection.path || members.length < 2) return [];
    return [shape('siblings', collection, `all of ${parent || 'the top'}`, () => combined(members))];
  });
  const [first] = unbounded;
  const together = first
    ? [shape('together', first, 'everything', () => combined(unbounded.map(({ path }) => path)))]
    : [];
  return [...single.filter(({ parts }) => isAccepted(parts, 3)), ...families, ...together];
}

/** Collections that may have this many items count as unbounded. Few limits are larger. */
const boundedBelow = 65;

function parentPath(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf('.')));
}

function withCompanions(part: GrownPart, known: ReadonlySet<string>): readonly GrownPart[] {
  const others = companions.flatMap(([pattern, companion]): readonly GrownPart[] => {
    if (!pattern.test(part.path)) return [];
    const path = part.path.replace(pattern, companion);
    const around = enclosingPaths(path);
    if (!known.has(path)) return around.filter((along) => known.has(along)).map((along) => ({ path, along }));
    return withCompanions(part.along && around.includes(part.along) ? { path, along: part.along } : { path }, known);
  });
  return [...others, part];
}

function isValidAt(shape: Shape, size: number, base: object | undefined): boolean {
  return admitObject(shape.kind, growObject(shape, size, base)).errors.length === 0;
}

/** Returns the largest of `size`, `size / 2`, `size / 4` and so on at which the API server accepts the shape, or 0. */
export function largestValidSize(shape: Shape, size: number, base?: object): number {
  return size === 0 || isValidAt(shape, size, base) ? size : largestValidSize(shape, Math.floor(size / 2), base);
}
