/**
 * Implements variable interpolation in Compose files: `$V`, `${V}`, `${V:-default}`, `${V:?error}`,
 * `${V:+replacement}`, and the same forms without the colon.
 */
import { type Node, type Position, type Spend, invalidFileError, valueLength } from './document.ts';

export type Warn = (position: Position, message: string) => void;

export interface Variables {
  readonly lookup: (name: string) => string | undefined;
  readonly warn: Warn;
}

const maxNesting = 100;
/**
 * The maximum number of characters by which interpolation may lengthen one value. Without a limit, repeating `A=$A$A`
 * in a `.env` file would double the value with each line.
 */
const growthMaxLength = 1 << 20;

/**
 * Returns a copy of the YAML tree with variables interpolated in all string values. Mapping keys are not interpolated.
 */
export function interpolateNode(node: Node, variables: Variables & { readonly spend: Spend }): Node {
  variables.spend(node, 1);
  if (node.type === 'string') {
    const text = interpolate(node.text, node, variables);
    variables.spend(node, Math.max(text.length, node.text.length) / valueLength);
    return { ...node, text };
  }
  if (node.type === 'list') return { ...node, items: node.items.map((item) => interpolateNode(item, variables)) };
  if (node.type !== 'mapping') return node;
  const entries = [...node.entries].map(([key, value]) => [key, interpolateNode(value, variables)] as const);
  return { ...node, entries: new Map(entries) };
}

/**
 * Replaces the variable references in `template` with their values.
 * @throws OperatingError `COMPOSE_INVALID` if the syntax is malformed or a required variable has no value
 */
export function interpolate(template: string, position: Position, variables: Variables, nesting = 0): string {
  const malformed = () =>
    invalidFileError(position, `invalid interpolation format in ${JSON.stringify(template)}; write $$ for a literal $`);
  const expand = (text: string): string => interpolate(text, position, variables, nesting + 1);
  if (nesting > maxNesting) throw malformed();

  function substitute(expression: string): string {
    const [, name, colon, operator, word = ''] = /^([a-z_]\w*)(?:(:?)([-?+])(.*))?$/i.exec(expression) ?? [];
    if (name === undefined) throw malformed();
    const value = variables.lookup(name);
    const isSet = value !== undefined && (value !== '' || colon !== ':');
    if (operator === '+') return isSet ? expand(word) : '';
    if (isSet) return value;
    if (operator === '-') return expand(word);
    if (operator === '?')
      throw invalidFileError(position, `required variable ${name} is missing a value${word && `: ${expand(word)}`}`);
    variables.warn(position, `the ${name} variable is not set; defaulting to a blank string`);
    return '';
  }

  const reference = /\$(?:\$|\{|[a-z_]\w*)/gi;
  let result = '';
  let done = 0;
  for (let match = reference.exec(template); match; match = reference.exec(template)) {
    result += template.slice(done, match.index);
    if (match[0] === '${') {
      const end = closingBrace(template, reference.lastIndex);
      if (end < 0) throw malformed();
      result += substitute(template.slice(reference.lastIndex, end));
      reference.lastIndex = end + 1;
    } else result += match[0] === '$$' ? '$' : substitute(match[0].slice(1));
    done = reference.lastIndex;
    if (result.length - done > growthMaxLength)
      throw invalidFileError(position, 'its variables expand to more than 1 MiB');
  }
  return result + template.slice(done);
}

/**
 * Returns the index of the `}` that matches the `{` just before `start`. If the braces are unbalanced, returns the
 * index of the last `}`, or -1 if there is none.
 */
function closingBrace(text: string, start: number): number {
  let depth = 1;
  let last = -1;
  for (let index = start; index < text.length && depth > 0; index++) {
    if (text[index] === '{') depth++;
    if (text[index] !== '}') continue;
    depth--;
    last = index;
  }
  return last;
}
