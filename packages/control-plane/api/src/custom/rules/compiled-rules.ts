/**
 * Compiles the CEL rules (`x-kubernetes-validations`) of a schema. In a rule, `self` is the value that the schema
 * describes, and `oldSelf` is the value that the write replaces.
 */
import {
  type CelType,
  type Compiled,
  type Declared,
  compileExpression,
  declaredSchema,
  isProgram,
  types,
} from '@flotilla/cel';
import { scopeWith } from '../../expressions/environment.ts';
import type { apiextensionsV1 as v1 } from '../../object.ts';
import { entrySchema, fieldSchema, isEmbedded, type JsonSchema } from '../schema/json-schema.ts';

export interface CompiledRule {
  readonly rule: v1.ValidationRule;
  readonly judge: Compiled;
  /** The compiled `messageExpression`, which computes the error message for a value that violates the rule. */
  readonly message: Compiled | undefined;
  readonly usesOldSelf: boolean;
}

export interface CompiledRules {
  /** The CEL type and size bounds of the schema's value. It is undefined if the value is not accessible from CEL. */
  readonly declared: Declared | undefined;
  readonly rules: readonly CompiledRule[];
}

function ofType(compiled: Compiled, type: CelType, problem: string): Compiled {
  return isProgram(compiled) && compiled.type.kind !== type.kind ? { problem } : compiled;
}

function compile(rule: v1.ValidationRule, self: CelType): CompiledRule {
  const oldSelf = rule.optionalOldSelf === true ? types.optional(self) : self;
  const scope = scopeWith(
    new Map([
      ['self', self],
      ['oldSelf', oldSelf],
    ]),
  );
  const judge = ofType(compileExpression(rule.rule, scope), types.bool, 'cel expression must evaluate to a bool');
  const { messageExpression = '' } = rule;
  const message = messageExpression === '' ? undefined : compileExpression(messageExpression, scope);
  return {
    rule,
    judge,
    message:
      message &&
      (isProgram(message)
        ? ofType(message, types.string, 'messageExpression must evaluate to a string')
        : { problem: `messageExpression ${message.problem}` }),
    usesOldSelf: isProgram(judge) && judge.variables.has('oldSelf'),
  };
}

const known = new WeakMap<JsonSchema, CompiledRules>();

/**
 * Compiles the CEL rules of one schema, and caches the result.
 * @param isRoot whether the schema is the root schema of the custom resource
 */
export function compiledRules(schema: JsonSchema, isRoot: boolean): CompiledRules {
  const before = known.get(schema);
  if (before) return before;
  const rules = schema['x-kubernetes-validations'] ?? [];
  const declared = declaredSchema(schema, { name: 'self', isObjectOfItsOwn: isRoot || isEmbedded(schema) });
  const compiled = { declared, rules: rules.map((rule) => compile(rule, declared?.type ?? types.dyn)) };
  known.set(schema, compiled);
  return compiled;
}

const step = /\.([^.[\]]+)|\['((?:[^'\\]|\\.)*)'\]/gy;

/**
 * Resolves a rule's `fieldPath`, and returns it in the notation that field errors use. Returns undefined if the path is
 * malformed or names a field that is not in the schema.
 */
export function resolveRuleFieldPath(fieldPath: string, schema: JsonSchema): string | undefined {
  const steps = [...fieldPath.matchAll(step)];
  if (steps.length === 0 || steps.map(([text]) => text).join('') !== fieldPath) return undefined;
  let path = '';
  let place: JsonSchema | undefined = schema;
  for (const [, plain, quoted = ''] of steps) {
    const name = plain ?? quoted.replaceAll(/\\(.)/gu, '$1');
    const isField: boolean = place.properties !== undefined;
    place = isField ? fieldSchema(place, name) : entrySchema(place);
    if (!place) return undefined;
    path += isField ? `.${name}` : `[${name}]`;
  }
  return path;
}
