/**
 * Validates a custom resource against the CEL rules (`x-kubernetes-validations`) in its schema. All rules share one
 * cost budget. Validation is ratcheting: if an update leaves a value unchanged, a rule that the value violates is not
 * reported, unless the rule uses `oldSelf`.
 */
import { isRecord } from '@flotilla/base';
import {
  type Program,
  type Read,
  type Value,
  hasKind,
  isProgram,
  none,
  objectTouchesMax,
  createOptional,
  schemaReader,
  withObjectFields,
} from '@flotilla/cel';
import { duplicateField, type FieldError, forbidden, invalidField, requiredField } from '../../field-error.ts';
import type { KubeObject, apiextensionsV1 as v1 } from '../../object.ts';
import { childPath, wholeValue } from '../json.ts';
import { entrySchema, fieldSchema, isEmbedded, type JsonSchema } from '../schema/json-schema.ts';
import { type EarlierValue, earlierField, earlierItem, isUnchanged } from '../value/earlier-value.ts';
import { type CompiledRule, compiledRules, resolveRuleFieldPath } from './compiled-rules.ts';
import { hasRules } from './rule-errors.ts';

const objectBudget = 10_000_000;
const messageMaxBytes = 5 * 1024;
const spent = 'failed due to running out of cost budget, no further validation rules will be run';

interface Place {
  readonly path: string;
  readonly isRoot: boolean;
  /**
   * The corresponding value in the old object. It is undefined if the value is new or cannot be correlated with an old
   * value.
   */
  readonly earlier: EarlierValue | undefined;
  /** The old value of the nearest ancestor that could be correlated with the old object. */
  readonly above: EarlierValue | undefined;
}

const known = new WeakMap<JsonSchema, { readonly judges: boolean; readonly read: Read }>();

function aboutSchema(schema: JsonSchema, isRoot: boolean): { readonly judges: boolean; readonly read: Read } {
  const before = known.get(schema);
  if (before) return before;
  const isWhole = isRoot || isEmbedded(schema);
  const about = { judges: hasRules(schema), read: schemaReader(isWhole ? withObjectFields(schema) : schema) };
  known.set(schema, about);
  return about;
}

/** Returns the text that identifies a rule in error messages: its `message`, or else its expression. */
const nameOf = ({ rule, message = '' }: v1.ValidationRule): string => message.trim() || rule.trim();

function errorFor({ reason }: v1.ValidationRule, path: string, value: unknown, detail: string): FieldError {
  if (reason === 'FieldValueForbidden') return forbidden(path, detail);
  if (reason === 'FieldValueRequired') return requiredField(path, detail);
  const isCompound = typeof value === 'object' && value !== null;
  const isDuplicate = reason === 'FieldValueDuplicate';
  if (!isCompound) return isDuplicate ? duplicateField(path, value) : invalidField(path, value, detail);
  // Kubernetes omits the value from the error if it is an object or a list.
  if (isDuplicate) return { type: reason, field: path, message: 'Duplicate value' };
  return { type: 'FieldValueInvalid', field: path, message: `Invalid value: ${detail}` };
}

class Examination {
  readonly errors: FieldError[] = [];
  #left = objectBudget;
  #touchesLeft = objectTouchesMax;
  #isOver = false;
  readonly #excusesUnchanged: boolean;

  constructor({ excusesUnchanged }: { readonly excusesUnchanged: boolean }) {
    this.#excusesUnchanged = excusesUnchanged;
  }

  examine(schema: JsonSchema, value: unknown, place: Place): void {
    if (this.#isOver || value === null || value === undefined || !aboutSchema(schema, place.isRoot).judges) return;
    this.#judge(schema, value, place);
    const { path, earlier, above } = place;
    const inner = (own: EarlierValue | undefined, at: string): Place => ({
      path: at,
      isRoot: false,
      earlier: own,
      above: earlier ?? above,
    });
    if (Array.isArray(value)) {
      const { items } = schema;
      if (!items) return;
      for (const [index, item] of value.entries()) {
        this.examine(items, item, inner(earlier && earlierItem(earlier, index), `${path}[${index}]`));
      }
    } else if (isRecord(value)) {
      for (const [key, part] of Object.entries(value)) {
        const field = fieldSchema(schema, key);
        const own = field ?? entrySchema(schema);
        const at = field ? childPath(path, key) : `${path}[${key}]`;
        if (own) this.examine(own, part, inner(earlier && earlierField(earlier, key), at));
      }
    }
  }

  /** Reports an error and stops all further checks. */
  #end(error: FieldError): void {
    this.errors.push(error);
    this.#isOver = true;
  }

  #judge(schema: JsonSchema, value: unknown, place: Place): void {
    const { rules } = compiledRules(schema, place.isRoot);
    if (rules.length === 0) return;
    const { read } = aboutSchema(schema, place.isRoot);
    const self = read(value);
    const before = place.earlier?.before;
    const oldSelf = before === null || before === undefined ? undefined : read(before);
    for (const compiled of rules) {
      if (this.#isOver) return;
      const isOptional = compiled.rule.optionalOldSelf === true;
      if (compiled.usesOldSelf && oldSelf === undefined && !isOptional) continue;
      const old = isOptional ? (oldSelf === undefined ? none : createOptional(oldSelf)) : oldSelf;
      this.#apply(compiled, schema, { value, place, variables: (name) => (name === 'self' ? self : old) });
    }
  }

  /**
   * Evaluates a CEL program, and charges its cost to the budget.
   * @returns the result, or undefined if the budget is exhausted
   */
  #run(program: Program, variables: (name: string) => Value | undefined): Value | undefined {
    const { value, cost, touched } = program.evaluate(variables);
    this.#left -= cost;
    this.#touchesLeft -= touched;
    return this.#left < 0 || this.#touchesLeft < 0 ? undefined : value;
  }

  #apply(
    compiled: CompiledRule,
    schema: JsonSchema,
    {
      value,
      place,
      variables,
    }: { readonly value: unknown; readonly place: Place; readonly variables: (name: string) => Value | undefined },
  ): void {
    const { rule, judge, usesOldSelf } = compiled;
    const path = place.path || wholeValue;
    const refuse = (detail: string): FieldError => invalidField(path, schema.type ?? '', detail);
    if (!isProgram(judge)) {
      this.errors.push(refuse(`rule compile error: ${judge.problem}`));
      return;
    }
    const result = this.#run(judge, variables);
    if (result === undefined) return this.#end(refuse(`validation ${spent}`));
    if (hasKind(result, 'failure')) return this.#fail(result, rule, refuse);
    if (result === true) return;
    const detail = this.#messageFor(compiled, variables);
    if (detail === undefined) {
      return this.#end(refuse(`messageExpression evaluation ${spent}`));
    }
    const { earlier = place.above } = place;
    if (this.#excusesUnchanged && !usesOldSelf && earlier && isUnchanged(earlier)) return;
    const field = rule.fieldPath === undefined ? '' : (resolveRuleFieldPath(rule.fieldPath, schema) ?? '');
    const at = field === '' ? path : (place.path + field).replace(/^\./u, '');
    this.errors.push(errorFor(rule, at, value, detail));
  }

  #fail(
    { code, message }: Extract<Value, { kind: 'failure' }>,
    rule: v1.ValidationRule,
    refuse: (detail: string) => FieldError,
  ): void {
    const name = nameOf(rule);
    if (code === 'COST_LIMIT') {
      const why = 'no further validation rules will be run due to call cost exceeds limit for rule';
      return this.#end(refuse(`'${message}': ${why}: ${name}`));
    }
    const noMatch = 'call arguments did not match a supported operator, function or macro signature for rule';
    const isMismatch = code === 'NO_OVERLOAD';
    this.errors.push(refuse(isMismatch ? `'${message}': ${noMatch}: ${name}` : `${message} evaluating rule: ${name}`));
  }

  /**
   * Returns the error message for a violated rule, from its `messageExpression` if that yields a usable string.
   * @returns undefined if the cost budget is exhausted
   */
  #messageFor({ rule, message }: CompiledRule, variables: (name: string) => Value | undefined): string | undefined {
    const written = rule.message ? rule.message.trim() : `failed rule: ${rule.rule.trim()}`;
    if (!message || !isProgram(message)) return written;
    const result = this.#run(message, variables);
    if (result === undefined) return undefined;
    const text = typeof result === 'string' ? result.trim() : '';
    return text === '' || text.includes('\n') || Buffer.byteLength(text) > messageMaxBytes ? written : text;
  }
}

/**
 * Creates a function that validates objects against the CEL rules in a schema.
 * @returns undefined if the schema has no rules
 */
export function ruleCheck(
  schema: JsonSchema,
): ((value: KubeObject, old: KubeObject | undefined) => readonly FieldError[]) | undefined {
  if (!hasRules(schema)) return undefined;
  return (value, old) => {
    const examination = new Examination({ excusesUnchanged: true });
    const earlier = old && { before: old, now: value, schema };
    examination.examine(schema, value, { path: '', isRoot: true, earlier, above: undefined });
    return examination.errors;
  };
}

/**
 * A function that validates a schema's `default` value against the CEL rules of that schema, and returns the
 * violations.
 */
export type DefaultCheck = (schema: JsonSchema, at: Pick<Place, 'path' | 'isRoot'>) => readonly FieldError[];

/**
 * Creates a function that validates default values against CEL rules. A default must pass both as an unchanged value
 * and as a new value. All calls of the returned function share one cost budget.
 */
export function defaultCheck(): DefaultCheck {
  const examination = new Examination({ excusesUnchanged: false });
  return (schema, at) => {
    const { default: value } = schema;
    for (const earlier of [{ before: value, now: value, schema }, undefined]) {
      examination.examine(schema, value, { ...at, earlier, above: undefined });
      if (examination.errors.length > 0) break;
    }
    return examination.errors.splice(0);
  };
}
