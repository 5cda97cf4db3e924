/**
 * Compile-time checks of literals that go beyond their types. They reject invalid durations, timestamps, regular
 * expressions and format strings, and lists or maps with mixed element types.
 */
import { splitFormatString, wrongType } from '../functions/format-clauses.ts';
import { compilePattern } from '../functions/pattern.ts';
import { type Expression, type ListLiteral, type MapLiteral, childExpressions } from '../syntax/expression.ts';
import type { Issue } from '../syntax/issue.ts';
import { parseDuration, parseTimestamp } from '../values/time.ts';
import { hasKind } from '../values/value.ts';
import type { Checked } from './check.ts';
import { type CelType, dyn, optionalValue, sameType, typeText } from '../types/type.ts';

/** Validators for a literal first argument, keyed by the name of the CEL function. */
const literalTests = new Map<string, (text: string) => boolean>([
  ['duration', (text) => parseDuration(text) !== undefined],
  ['timestamp', (text) => hasKind(parseTimestamp(text), 'timestamp')],
  ['matches', (text) => !('message' in compilePattern(text))],
]);

function textIssue(node: Expression, { calls }: Checked): readonly Issue[] {
  if (node.kind !== 'call') return [];
  const name = calls.get(node)?.name ?? '';
  const [text] = node.args;
  if (text?.kind !== 'literal' || typeof text.value !== 'string') return [];
  const isRight = literalTests.get(name)?.(text.value) ?? true;
  return isRight ? [] : [{ at: text.at, message: `invalid ${name} argument` }];
}

/**
 * Returns an issue for the first element whose type differs from the type of the literal's first element, if there is
 * one.
 */
function oddOne(nodes: readonly (readonly [Expression, CelType])[]): readonly Issue[] {
  const [, expected] = nodes[0] ?? [];
  const odd = expected && nodes.find(([, type]) => !sameType(expected, type));
  if (!odd) return [];
  const [{ at }, actual] = odd;
  return [{ at, message: `expected type '${typeText(expected)}' but found '${typeText(actual)}'` }];
}

function mixtureIssues(node: ListLiteral | MapLiteral, { types }: Checked): readonly Issue[] {
  const typeOf = (part: Expression, isOptional: boolean): readonly [Expression, CelType] => {
    const type = types.get(part) ?? dyn;
    return [part, isOptional ? (optionalValue(type) ?? type) : type];
  };
  if (node.kind === 'list') return oddOne(node.elements.map(({ value, isOptional }) => typeOf(value, isOptional)));
  const keys = node.entries.map(({ key }) => typeOf(key, false));
  return [...oddOne(keys), ...oddOne(node.entries.map(({ value, isOptional }) => typeOf(value, isOptional)))];
}

/**
 * The types that each formatting clause (such as `%d`) accepts, keyed by the clause's letter. A `dyn` value is checked
 * at run time instead.
 */
const writable: Readonly<Record<string, readonly CelType['kind'][]>> = {
  s: ['string', 'bool', 'bytes', 'int', 'uint', 'double', 'null', 'type', 'duration', 'timestamp', 'list', 'map'],
  d: ['int', 'uint'],
  f: ['double', 'string'],
  e: ['double', 'string'],
  b: ['int', 'uint', 'bool'],
  x: ['int', 'uint', 'string', 'bytes'],
  X: ['int', 'uint', 'string', 'bytes'],
  o: ['int', 'uint'],
};

/**
 * Returns the part of an argument that the formatting clause cannot format, or undefined if there is none. For `%s`,
 * the elements of list and map literals are checked too.
 */
function unwritable(letter: string, node: Expression, types: Checked['types']): Expression | undefined {
  const { kind } = types.get(node) ?? dyn;
  if (kind !== 'dyn' && !writable[letter]?.includes(kind)) return node;
  if (letter !== 's' || (node.kind !== 'list' && node.kind !== 'map')) return undefined;
  return childExpressions(node).find((part) => unwritable(letter, part, types) !== undefined);
}

/** Validates a call of `format` whose string and list are both literals. */
function formatIssues(node: Expression, checked: Checked): readonly Issue[] {
  if (node.kind !== 'call' || checked.calls.get(node)?.name !== 'format') return [];
  const [args] = node.args;
  const text = node.target?.kind === 'literal' ? node.target.value : undefined;
  if (typeof text !== 'string' || args?.kind !== 'list') return [];
  let next = 0;
  for (const piece of splitFormatString(text)) {
    if (typeof piece === 'string') continue;
    const arg = args.elements[next];
    if (!arg) return [{ at: node.at, message: `index ${next} out of range` }];
    if ('problem' in piece) return [{ at: node.at, message: piece.problem }];
    const wrong = unwritable(piece.letter, arg.value, checked.types);
    const type = wrong && typeText(checked.types.get(wrong) ?? dyn);
    if (wrong) return [{ at: wrong.at, message: wrongType(piece.letter, type?.replace(/\(.*/su, '') ?? '') }];
    next++;
  }
  const given = args.elements.length;
  if (given === next) return [];
  const message = `too many arguments supplied to string.format (expected ${next}, got ${given})`;
  return [{ at: node.at, message }];
}

export function literalIssues(checked: Checked): readonly Issue[] {
  const issues: Issue[] = [];
  const visit = (node: Expression, isFormatted: boolean): void => {
    issues.push(...textIssue(node, checked), ...formatIssues(node, checked));
    if (!isFormatted && (node.kind === 'list' || node.kind === 'map')) issues.push(...mixtureIssues(node, checked));
    // The arguments of `format` may have different types, so literals inside that call are exempt from the mixed-type
    // check.
    const isFormat = isFormatted || checked.calls.get(node)?.name === 'format';
    for (const part of childExpressions(node)) visit(part, isFormat);
  };
  visit(checked.expression, false);
  return issues;
}
