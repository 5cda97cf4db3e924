/**
 * Checks whether one CEL type is assignable to another, and infers type parameters by unification. A failed check
 * leaves the bindings of type parameters unchanged.
 */
import { type CelType, dyn, partsOfType, sameType, withParts } from './type.ts';

const isOpen = (type: CelType): type is CelType & { readonly kind: 'parameter' } => type.kind === 'parameter';
const isAny = (type: CelType): boolean => type.kind === 'dyn' || type.kind === 'error';
const nullable = new Set<CelType['kind']>(['null', 'opaque', 'object', 'timestamp', 'duration']);

/** Returns the more general of two compatible types. */
export function moreGeneral(a: CelType, b: CelType): CelType {
  return isAsGeneral(a, b) ? a : b;
}

function isAsGeneral(a: CelType, b: CelType): boolean {
  if (a.kind === 'dyn' || isOpen(a)) return true;
  if (b.kind === 'dyn' || isOpen(b) || a.kind !== b.kind) return false;
  if (a.kind === 'type') return true;
  const [parts, others] = [partsOfType(a), partsOfType(b)];
  if (parts.length === 0 || parts.length !== others.length) return sameType(a, b);
  const sameName = !('name' in a && 'name' in b) || a.name === b.name;
  return sameName && parts.every((part, index) => isAsGeneral(part, others[index] ?? dyn));
}

export class Unifier {
  readonly #bound = new Map<string, CelType>();
  /**
   * An undo log with the previous value of each changed type parameter binding, newest last. It is used to roll back a
   * failed unification.
   */
  readonly #undo: (readonly [name: string, before: CelType | undefined])[] = [];
  #count = 0;

  /** Returns a new, unbound type parameter. */
  fresh(): CelType {
    return { kind: 'parameter', name: `_var${this.#count++}` };
  }

  fits(actual: CelType, wanted: CelType): boolean {
    return this.allFit([actual], [wanted]);
  }

  allFit(actual: readonly CelType[], wanted: readonly CelType[]): boolean {
    const mark = this.#undo.length;
    if (this.#eachFits(actual, wanted)) return true;
    for (const [name, before] of this.#undo.splice(mark).toReversed()) {
      if (before) this.#bound.set(name, before);
      else this.#bound.delete(name);
    }
    return false;
  }

  /**
   * Returns the type with each bound type parameter replaced by its binding. If `isFinal` is set, unbound parameters
   * become `dyn`.
   */
  resolve(type: CelType, { isFinal }: { readonly isFinal: boolean }): CelType {
    if (isOpen(type)) {
      const bound = this.#bound.get(type.name);
      if (bound) return this.resolve(bound, { isFinal });
      return isFinal ? dyn : type;
    }
    const parts = partsOfType(type);
    return parts.length === 0
      ? type
      : withParts(
          type,
          parts.map((part) => this.resolve(part, { isFinal })),
        );
  }

  #bind(open: CelType & { readonly kind: 'parameter' }, type: CelType): void {
    this.#undo.push([open.name, this.#bound.get(open.name)]);
    this.#bound.set(open.name, type);
  }

  #eachFits(actual: readonly CelType[], wanted: readonly CelType[]): boolean {
    return actual.length === wanted.length && actual.every((type, index) => this.#fits(type, wanted[index] ?? dyn));
  }

  #fits(a: CelType, b: CelType): boolean {
    if (isOpen(b)) {
      const bound = this.#bound.has(b.name);
      if (this.#mayBe(b, a)) return true;
      if (bound) return false;
    }
    if (isOpen(a)) return this.#mayBe(a, b);
    if (isAny(a) || isAny(b)) return true;
    if (a.kind === 'null') return nullable.has(b.kind);
    if (b.kind === 'null') return nullable.has(a.kind);
    if (a.kind !== b.kind) return false;
    if (a.kind === 'type') return true;
    const sameName = !('name' in a && 'name' in b) || a.name === b.name;
    return sameName && this.#eachFits(partsOfType(a), partsOfType(b));
  }

  /** Tries to bind the type parameter `open` to `type`. Returns false if the two are incompatible. */
  #mayBe(open: CelType & { readonly kind: 'parameter' }, type: CelType): boolean {
    if (sameType(open, type)) return true;
    const bound = this.#bound.get(open.name);
    if (!bound) {
      if (this.#holds(type, open)) return false;
      this.#bind(open, type);
      return true;
    }
    if (sameType(type, bound)) return true;
    if (!this.#fits(type, bound)) return false;
    const general = moreGeneral(type, bound);
    if (!this.#holds(general, open)) this.#bind(open, general);
    return true;
  }

  /**
   * Returns true if `type` contains the type parameter `open` (the "occurs check"). Binding a parameter to such a type
   * would create an infinite type.
   */
  #holds(type: CelType, open: CelType & { readonly kind: 'parameter' }): boolean {
    if (!isOpen(type)) return partsOfType(type).some((part) => this.#holds(part, open));
    if (type.name === open.name) return true;
    const bound = this.#bound.get(type.name);
    return bound !== undefined && this.#holds(bound, open);
  }
}
