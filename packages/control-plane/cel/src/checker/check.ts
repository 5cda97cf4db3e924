/**
 * The CEL type checker, which infers the type of each syntax node and resolves function overloads. Its error messages
 * match cel-go's.
 */
import {
  type Call,
  type Element,
  type Expression,
  type Fold,
  type ObjectLiteral,
  operators,
  qualifiedName,
  type Select,
} from '../syntax/expression.ts';
import type { Issue } from '../syntax/issue.ts';
import { valueKindOf, shortText, type Value, type ValueKind } from '../values/value.ts';
import type { Functions, Overload } from '../functions/declaration.ts';
import {
  bool,
  bytes,
  type CelType,
  double,
  dyn,
  int,
  list,
  map,
  nullType,
  optional,
  optionalValue,
  partsOfType,
  string,
  typeText,
  uint,
  withParts,
  wrong,
} from '../types/type.ts';
import { moreGeneral, Unifier } from '../types/unify.ts';

/** The variables, functions and types that a CEL expression may refer to. */
export interface Scope {
  readonly variables: ReadonlyMap<string, CelType>;
  readonly functions: Functions;
  /** Types that an expression can instantiate, or compare with `type(x)`. */
  readonly types: Pick<ReadonlyMap<string, CelType>, 'get'>;
  /** Whether the macro `cel.bind(name, value, result)` is available. Default: false. */
  readonly hasBindings?: boolean;
}

export interface CheckedCall {
  /** The qualified name of the function, such as `sets.contains`. */
  readonly name: string;
  /** The receiver, if any, followed by the arguments. */
  readonly args: readonly Expression[];
  /** The matching overloads. There are several if an argument's type is known only at run time. */
  readonly overloads: readonly Overload[];
}

/** The result of type checking. All maps are keyed by syntax node. */
export interface Checked {
  readonly expression: Expression;
  readonly types: ReadonlyMap<Expression, CelType>;
  readonly calls: ReadonlyMap<Expression, CheckedCall>;
  /** Resolved names of variables that were written as qualified names, or with a leading dot. */
  readonly names: ReadonlyMap<Expression, string>;
}

const literalTypes: Readonly<Partial<Record<ValueKind, CelType>>> = {
  null: nullType,
  bool,
  int,
  uint,
  double,
  string,
  bytes,
};
const typeOfLiteral = (value: Value): CelType => literalTypes[valueKindOf(value)] ?? dyn;

/** The names and types of the variables that the enclosing comprehensions declare, innermost last. */
type Locals = readonly (readonly [name: string, type: CelType])[];

class Checker {
  readonly issues: Issue[] = [];
  readonly types = new Map<Expression, CelType>();
  readonly calls = new Map<Expression, CheckedCall>();
  readonly names = new Map<Expression, string>();
  readonly #unifier = new Unifier();
  readonly #scope: Scope;

  constructor(scope: Scope) {
    this.#scope = scope;
  }

  finish(): void {
    for (const [node, type] of this.types) this.types.set(node, this.#unifier.resolve(type, { isFinal: true }));
  }

  check(node: Expression, locals: Locals): CelType {
    const type = this.#typeOf(node, locals);
    this.types.set(node, type);
    return type;
  }

  #typeOf(node: Expression, locals: Locals): CelType {
    switch (node.kind) {
      case 'literal':
        return typeOfLiteral(node.value);
      case 'identifier':
        return this.#variable(node, node.name, locals) ?? this.#undeclared(node, node.name);
      case 'select':
        return this.#select(node, locals);
      case 'call':
        return this.#call(node, locals);
      case 'list': {
        const items = node.elements.map((element) => this.#element(element, locals));
        return list(this.#common(items));
      }
      case 'map': {
        const { entries } = node;
        const types = entries.map((entry) => [this.check(entry.key, locals), this.#element(entry, locals)] as const);
        return map(this.#common(types.map(([key]) => key)), this.#common(types.map(([, value]) => value)));
      }
      case 'object':
        return this.#object(node, locals);
      case 'fold':
        return this.#fold(node, locals);
    }
  }

  #report(at: number, message: string): CelType {
    this.issues.push({ at, message });
    return wrong;
  }

  #undeclared({ at }: Expression, name: string): CelType {
    return this.#report(at, `undeclared reference to '${name}' (in container '')`);
  }

  #mismatch({ at }: Expression, expected: CelType, actual: CelType): CelType {
    return this.#report(at, `expected type '${typeText(expected)}' but found '${typeText(actual)}'`);
  }

  #variable(node: Expression, written: string, locals: Locals): CelType | undefined {
    const name = written.startsWith('.') ? written.slice(1) : written;
    const local = written === name ? locals.findLast(([known]) => known === name)?.[1] : undefined;
    const declared = local ?? this.#scope.variables.get(name);
    const type = this.#scope.types.get(name);
    const found = declared ?? (type && { kind: 'type' as const, of: type });
    if (found && (name !== written || node.kind === 'select')) this.names.set(node, name);
    return found;
  }

  #select(node: Select, locals: Locals): CelType {
    const name = qualifiedName(node);
    const variable = name === undefined ? undefined : this.#variable(node, name, locals);
    if (variable) return variable;
    const type = this.#field(node, node.operand, { field: node.field, isOptional: false }, locals);
    return node.isTest ? bool : type;
  }

  #field(
    { at }: Expression,
    operand: Expression,
    { field, isOptional }: { readonly field: string; readonly isOptional: boolean },
    locals: Locals,
  ): CelType {
    const type = this.#unifier.resolve(this.check(operand, locals), { isFinal: false });
    const inner = optionalValue(type);
    const found = this.#fieldOf(inner ?? type, field, at);
    return inner || isOptional ? optional(found) : found;
  }

  #fieldOf(type: CelType, field: string, at: number): CelType {
    if (type.kind === 'map') return type.value;
    if (type.kind === 'object') return type.fields.get(field) ?? this.#report(at, `undefined field '${field}'`);
    if (type.kind === 'parameter') this.#unifier.fits(dyn, type);
    else if (type.kind !== 'dyn' && type.kind !== 'error') {
      this.#report(at, `type '${typeText(type)}' does not support field selection`);
    }
    return dyn;
  }

  #call(node: Call, locals: Locals): CelType {
    const { name, target, args } = node;
    const [operand, field] = args;
    if (name === operators.optionalSelect && operand && field?.kind === 'literal') {
      this.types.set(field, typeOfLiteral(field.value));
      return this.#field(node, operand, { field: shortText(field.value), isOptional: true }, locals);
    }
    for (const arg of args) this.check(arg, locals);
    const prefix = target && qualifiedName(target);
    const qualified = prefix === undefined ? undefined : `${prefix}.${name}`.replace(/^\./u, '');
    if (qualified !== undefined && this.#scope.functions.has(qualified)) {
      return this.#resolve(node, { name: qualified, args, isMember: false });
    }
    if (target) this.check(target, locals);
    const plain = name.replace(/^\./u, '');
    if (!this.#scope.functions.has(plain)) return this.#undeclared(node, name);
    return this.#resolve(node, {
      name: plain,
      args: target ? [target, ...args] : args,
      isMember: target !== undefined,
    });
  }

  #resolve(
    node: Call,
    {
      name,
      args,
      isMember,
    }: { readonly name: string; readonly args: readonly Expression[]; readonly isMember: boolean },
  ): CelType {
    const types = args.map((arg) => this.types.get(arg) ?? dyn);
    if (name === operators.and || name === operators.or) this.#eachIsBool(args, types);
    const found: Overload[] = [];
    let result: CelType | undefined;
    for (const overload of this.#scope.functions.get(name) ?? []) {
      if (overload.isMember !== isMember) continue;
      const [own = dyn, ...parameters] = this.#instance([overload.result, ...overload.parameters]);
      if (!this.#unifier.allFit(types, parameters)) continue;
      found.push(overload);
      const type = this.#unifier.resolve(own, { isFinal: false });
      result = result === undefined || typeText(result) === typeText(type) ? type : dyn;
    }
    if (result === undefined) return this.#noOverload(node, name, { types, isMember });
    this.calls.set(node, { name, args, overloads: found });
    return result;
  }

  #eachIsBool(args: readonly Expression[], types: readonly CelType[]): void {
    for (const [index, arg] of args.entries()) {
      const type = types[index] ?? dyn;
      if (!this.#unifier.fits(type, bool)) this.#mismatch(arg, bool, type);
    }
  }

  #noOverload(
    { at }: Call,
    name: string,
    { types, isMember }: { readonly types: readonly CelType[]; readonly isMember: boolean },
  ): CelType {
    if (name === operators.and || name === operators.or) return wrong;
    const texts = types.map((type) => typeText(this.#unifier.resolve(type, { isFinal: true })));
    const signature = isMember ? `${texts[0]}.(${texts.slice(1).join(', ')})` : `(${texts.join(', ')})`;
    return this.#report(at, `found no matching overload for '${name}' applied to '${signature}'`);
  }

  /**
   * Returns the types of an overload's signature with each type parameter replaced by a fresh one, so that every call
   * infers its own types.
   */
  #instance(types: readonly CelType[]): readonly CelType[] {
    const fresh = new Map<string, CelType>();
    const replace = (type: CelType): CelType => {
      if (type.kind !== 'parameter') {
        const parts = partsOfType(type);
        return parts.length === 0 ? type : withParts(type, parts.map(replace));
      }
      const known = fresh.get(type.name) ?? this.#unifier.fresh();
      fresh.set(type.name, known);
      return known;
    };
    return types.map(replace);
  }

  #element({ value, isOptional }: Element, locals: Locals): CelType {
    const type = this.check(value, locals);
    if (!isOptional) return type;
    const inner = optionalValue(type);
    if (!inner && type.kind !== 'dyn') this.#mismatch(value, optional(type), type);
    return inner ?? type;
  }

  /**
   * Returns the common type of a literal's elements, or `dyn` if they have none. `literals.ts` reports such mixed
   * element types separately.
   */
  #common(types: readonly CelType[]): CelType {
    const join = (a: CelType, b: CelType): CelType => (this.#unifier.fits(a, b) ? moreGeneral(a, b) : dyn);
    return types.length === 0 ? this.#unifier.fresh() : types.reduce(join);
  }

  #object(node: ObjectLiteral, locals: Locals): CelType {
    const name = node.typeName.replace(/^\./u, '');
    const type = this.#scope.types.get(name);
    if (!type) return this.#undeclared(node, node.typeName);
    for (const field of node.fields) {
      const actual = this.#element(field, locals);
      const declared = this.#fieldOf(type, field.name, field.at);
      if (this.#unifier.fits(declared, actual)) continue;
      const [wanted, given] = [typeText(declared), typeText(actual)];
      this.#report(field.at, `expected type of field '${field.name}' is '${wanted}' but provided type is '${given}'`);
    }
    return type.kind === 'object' ? type : this.#report(node.at, `'${name}' is not a message type`);
  }

  #fold(node: Fold, locals: Locals): CelType {
    const { range, item, second, accumulator, initial, condition, step, result } = node;
    this.check(range, locals);
    const accumulated = this.check(initial, locals);
    const [first, other] = this.#rangeTypes(range, second !== undefined);
    const outer: Locals = [...locals, [accumulator, accumulated]];
    const inner: Locals = [...outer, [item, first], ...(second === undefined ? [] : [[second, other] as const])];
    this.#isOf(condition, bool, inner);
    this.#isOf(step, accumulated, inner);
    return this.#unifier.resolve(this.check(result, outer), { isFinal: false });
  }

  #isOf(node: Expression, wanted: CelType, locals: Locals): void {
    const type = this.check(node, locals);
    if (!this.#unifier.fits(wanted, type)) this.#mismatch(node, wanted, type);
  }

  /** Returns the types of the iteration variables of a comprehension over the given list or map. */
  #rangeTypes(range: Expression, isPair: boolean): readonly [CelType, CelType] {
    const type = this.#unifier.resolve(this.types.get(range) ?? dyn, { isFinal: false });
    if (type.kind === 'list') return isPair ? [int, type.item] : [type.item, type.item];
    if (type.kind === 'map') return [type.key, type.value];
    if (type.kind === 'dyn' || type.kind === 'error' || type.kind === 'parameter') {
      this.#unifier.fits(dyn, type);
      return [dyn, dyn];
    }
    const message = `expression of type '${typeText(type)}' cannot be range of a comprehension (must be list, map, or dynamic)`;
    this.#report(range.at, message);
    return [wrong, wrong];
  }
}

/** Type-checks an expression. Returns the expression with its inferred types, or the type errors. */
export function checkExpression(expression: Expression, scope: Scope): Checked | { readonly issues: readonly Issue[] } {
  const checker = new Checker(scope);
  checker.check(expression, []);
  if (checker.issues.length > 0) return { issues: checker.issues };
  checker.finish();
  const { types, calls, names } = checker;
  return { expression, types, calls, names };
}
