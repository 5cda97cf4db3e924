/**
 * The rules of a schema (`x-kubernetes-validations`), compiled. They judge the value that the schema is for: `self`, and `oldSelf`, which a write
 * replaces.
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
  /** Computes the message for a value that breaks the rule. */
  readonly message: Compiled | undefined;
  readonly usesOldSelf: boolean;
}

export interface CompiledRules {
  /** Undefined for a value that expressions can't see. */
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

/** @param isRoot whether the schema is that of a whole object */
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

/** The field to which a rule's `fieldPath` leads, as errors name it; undefined if it leads nowhere. */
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
