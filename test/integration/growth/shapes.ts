/**
 * Generates "shapes": the different ways in which an object of a kind can be large. Each list or map is grown in three
 * layouts:
 *
 * - **alone**, together with any collections that its items refer to: N mounts and N volumes;
 * - **along** each enclosing collection: N containers, each with one environment variable;
 * - **with its siblings** and their enclosing collections: N containers, of which the first has N variables, N mounts
 *   and N ports.
 *
 * One more shape grows all collections **together**. The last two layouts expose work on every pair of items from two
 * collections.
 */
import type { Kind } from '@flotilla/api';
import { type Collection, enclosingPaths, findCollections } from './collections.ts';
import { type GrownPart, type Items, type Shape, admitObject, growObject } from './grow-object.ts';
import { companions } from './valid-values.ts';

type Layout = 'alone' | 'along' | 'siblings' | 'together';

export interface GeneratedShape extends Shape {
  readonly layout: Layout;
  /** The collection that the shape grows. If it grows several, this is the first. */
  readonly collection: Collection;
}

interface ShapeOptions {
  /** The kind of items to fill the collections with. Default: `valid`. */
  readonly items?: Items;
  /** A valid object to start from. Default: a small object of the kind. */
  readonly base?: object;
}

/**
 * Returns all shapes of a kind: the ways to make one of its objects large by growing its lists and maps. Shapes with
 * `valid` items are guaranteed to pass validation with 3 items, so mutually exclusive collections are never grown
 * together. Some collections have a maximum size, which `largestValidSize` finds.
 */
export function generateShapes(kind: Kind, { items = 'valid', base }: ShapeOptions = {}): readonly GeneratedShape[] {
  const collections = findCollections(kind).filter(({ type }) => items !== 'duplicate' || type === 'list');
  const paths = new Set(findCollections(kind).map(({ path }) => path));
  const expand = (part: GrownPart): readonly GrownPart[] => withCompanions(part, paths);
  const isAccepted = (parts: readonly GrownPart[], size: number): boolean =>
    items !== 'valid' || isValidAt({ kind, name: '', parts, items }, size, base);
  // `parts` is computed lazily, because finding the collections that can grow together is slow, and most callers use
  // only a sample of the shapes.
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
  // Only unbounded collections are grown together, because one with a maximum size would keep all the others small.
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

/** A collection that passes validation with this many items counts as unbounded. Few of the API's limits are higher. */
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

/**
 * Returns the largest of `size`, `size / 2`, `size / 4` and so on at which the API server accepts an object whose lists
 * and maps are enlarged as `shape` describes. Returns 0 if it accepts no such size.
 */
export function largestValidSize(shape: Shape, size: number, base?: object): number {
  return size === 0 || isValidAt(shape, size, base) ? size : largestValidSize(shape, Math.floor(size / 2), base);
}
