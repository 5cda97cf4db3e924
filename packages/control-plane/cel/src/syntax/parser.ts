/**
 * The CEL parser. Operator precedence, from lowest to highest, is: `? :`, `||`, `&&`, comparisons and `in`, `+ -`,
 * `* / %`, `! -`, member access. Error messages match cel-go's, but this parser stops at the first syntax error,
 * whereas cel-go's generated parser recovers and continues.
 */
import type { Value } from '../values/value.ts';
import { type Element, type Entry, type Expression, type Field, operators } from './expression.ts';
import { type Issue, nowhere } from './issue.ts';
import { type Token, tokenize } from './lexer.ts';
import { parseLiteral } from './literal.ts';
import { expandMacro, type MacroCall, type MacroOptions } from './macros.ts';

/** Maximum length of an expression, in code points. A longer expression is rejected. */
const maxLength = 100_000;
/** Maximum nesting depth of an expression. Traversing a deeper syntax tree could overflow the stack. */
const maxDepth = 250;

const reserved = new Set(
  'as break const continue else for function if import let loop package namespace return var void while'.split(' '),
);

/** Returns true if the word is reserved in CEL and therefore cannot be a variable name. */
export function isKeyword(word: string): boolean {
  return reserved.has(word) || ['true', 'false', 'null', 'in'].includes(word);
}
const comparisons: Readonly<Record<string, string>> = {
  '==': operators.equals,
  '!=': operators.notEquals,
  '<': operators.less,
  '<=': operators.lessEquals,
  '>': operators.greater,
  '>=': operators.greaterEquals,
  in: operators.in,
};
const sums: Readonly<Record<string, string>> = { '+': operators.add, '-': operators.subtract };
const products: Readonly<Record<string, string>> = {
  '*': operators.multiply,
  '/': operators.divide,
  '%': operators.modulo,
};
/** Left-associative binary operators, from lowest to highest precedence. */
const levels = [comparisons, sums, products] as const;

/** The punctuation and keyword tokens that a syntax error can list as expected, in the order in which it lists them. */
const allMarks = ['[', ']', '{', '}', '(', ')', '.', ',', '-', '!', '?', 'true', 'false', 'null'];
const startMarks = new Set(['[', '{', '(', '.', '-', '!', 'true', 'false', 'null']);
/** Formats the list of expected tokens for a syntax error: every token that can start an expression, plus `others`. */
function startText(...others: readonly string[]): string {
  const marks = allMarks.filter((mark) => startMarks.has(mark) || others.includes(mark)).map((mark) => `'${mark}'`);
  return `{${marks.join(', ')}, NUM_FLOAT, NUM_INT, NUM_UINT, STRING, BYTES, IDENTIFIER}`;
}
const canStart = ({ kind, text }: Token): boolean =>
  kind === 'mark' ? startMarks.has(text) : kind !== 'end' && kind !== 'escaped';

/** Thrown to abort parsing at the first unexpected token. */
class Unreadable extends Error {}

class Parser {
  readonly issues: Issue[];
  readonly #options: MacroOptions;
  readonly #tokens: readonly Token[];
  readonly #depths = new WeakMap<Expression, number>();
  #next = 0;
  #nesting = 0;

  constructor(source: string, options: MacroOptions) {
    this.#options = options;
    const { tokens, issues } = tokenize(source);
    this.#tokens = tokens;
    this.issues = [...issues];
  }

  whole(): Expression {
    const expression = this.#expression();
    const rest = this.#token;
    if (rest.kind !== 'end') this.#fail(rest, this.#unexpected('<EOF>', this.#peek(1).kind === 'end'));
    return expression;
  }

  get #token(): Token {
    return this.#peek(0);
  }

  #peek(ahead: number): Token {
    const token = this.#tokens[Math.min(this.#next + ahead, this.#tokens.length - 1)];
    if (!token) throw new Unreadable('no tokens');
    return token;
  }

  #take(): Token {
    const token = this.#token;
    this.#next++;
    return token;
  }

  #isAt(mark: string): boolean {
    return this.#token.kind === 'mark' && this.#token.text === mark;
  }

  #takeIf(mark: string): Token | undefined {
    return this.#isAt(mark) ? this.#take() : undefined;
  }

  #fail(token: Token, message: string): never {
    this.issues.push({ at: token.at, message: `Syntax error: ${message}` });
    throw new Unreadable(message);
  }

  #unexpected(expected: string, isExtra: boolean): string {
    return `${isExtra ? 'extraneous' : 'mismatched'} input '${this.#token.text}' expecting ${expected}`;
  }

  /**
   * Consumes the token `mark`, or fails with a syntax error if another token comes next.
   * @param other a second token that the error message lists as expected
   */
  #expect(mark: string, other?: string): Token {
    const token = this.#takeIf(mark);
    if (token) return token;
    if (other === undefined && (mark === ':' ? canStart(this.#token) : this.#token.kind === 'end')) {
      this.#fail(this.#token, `missing '${mark}' at '${this.#token.text}'`);
    }
    const next = this.#peek(1);
    const expected = other === undefined ? `'${mark}'` : `{'${mark}', '${other}'}`;
    return this.#fail(this.#token, this.#unexpected(expected, next.kind === 'mark' && next.text === mark));
  }

  #report(at: number, message: string): Expression {
    this.issues.push({ at, message });
    return { kind: 'literal', at, value: null };
  }

  /**
   * Records the depth of a new syntax node and returns the node. Parsing fails if the tree gets too deep for the
   * recursive functions that traverse it.
   */
  #built<T extends Expression>(node: T, parts: readonly Expression[]): T {
    const depth = 1 + parts.reduce((max, part) => Math.max(max, this.#depths.get(part) ?? 0), 0);
    if (depth > maxDepth) this.#tooDeep();
    this.#depths.set(node, depth);
    return node;
  }

  #tooDeep(): never {
    this.issues.push({ at: nowhere, message: `expression recursion limit exceeded: ${maxDepth}` });
    throw new Unreadable('too deep');
  }

  #call(name: string, at: number, args: readonly Expression[]): Expression {
    return this.#built({ kind: 'call', at, name, args }, args);
  }

  #expression(): Expression {
    if (++this.#nesting > maxDepth) this.#tooDeep();
    const condition = this.#joined('||');
    const question = this.#takeIf('?');
    if (!question) {
      this.#nesting--;
      return condition;
    }
    const isTrue = this.#joined('||');
    this.#expect(':');
    const isFalse = this.#expression();
    this.#nesting--;
    return this.#call(operators.conditional, question.at, [condition, isTrue, isFalse]);
  }

  #joined(mark: '||' | '&&'): Expression {
    const next = (): Expression => (mark === '||' ? this.#joined('&&') : this.#binary(0));
    const terms = [next()];
    const marks: number[] = [];
    for (let token = this.#takeIf(mark); token; token = this.#takeIf(mark)) {
      marks.push(token.at);
      terms.push(next());
    }
    return this.#balanced(mark === '||' ? operators.or : operators.and, terms, marks);
  }

  /**
   * Joins the operands of `&&` or `||` into a balanced tree, so that a chain of a hundred conditions is only seven
   * levels deep.
   */
  #balanced(name: string, terms: readonly Expression[], marks: readonly number[]): Expression {
    const [first] = terms;
    if (first && terms.length === 1) return first;
    const middle = Math.ceil(terms.length / 2);
    const left = this.#balanced(name, terms.slice(0, middle), marks.slice(0, middle - 1));
    const right = this.#balanced(name, terms.slice(middle), marks.slice(middle));
    return this.#call(name, marks[middle - 1] ?? 0, [left, right]);
  }

  #binary(level: number): Expression {
    const names = levels[level];
    if (!names) return this.#unary();
    let left = this.#binary(level + 1);
    while (this.#token.kind === 'mark' && Object.hasOwn(names, this.#token.text)) {
      const { text, at } = this.#take();
      left = this.#call(names[text] ?? '', at, [left, this.#binary(level + 1)]);
    }
    return left;
  }

  #unary(): Expression {
    const { text, at } = this.#token;
    const isSigned = text === '-' && ['int', 'float'].includes(this.#peek(1).kind);
    if (isSigned || !(this.#isAt('!') || this.#isAt('-'))) return this.#member();
    let count = 0;
    while (this.#takeIf(text)) count++;
    const operand = this.#member();
    if (count % 2 === 0) return operand;
    return this.#call(text === '!' ? operators.not : operators.negate, at, [operand]);
  }

  #member(): Expression {
    let operand = this.#primary();
    for (;;) {
      if (this.#isAt('.')) operand = this.#afterDot(operand);
      else if (this.#isAt('[')) operand = this.#afterBracket(operand);
      else return operand;
    }
  }

  #afterBracket(operand: Expression): Expression {
    const { at } = this.#take();
    const name = this.#takeIf('?') ? operators.optionalIndex : operators.index;
    const index = this.#expression();
    this.#expect(']');
    return this.#call(name, at, [operand, index]);
  }

  #afterDot(operand: Expression): Expression {
    const dot = this.#take();
    const isOptional = this.#takeIf('?') !== undefined;
    if (!isOptional && !['identifier', 'escaped'].includes(this.#token.kind)) {
      const found = this.#token.kind === 'end' ? '.' : `.${this.#token.text}`;
      this.#fail(this.#token, `no viable alternative at input '${found}'`);
    }
    const name = this.#name();
    if (isOptional) {
      const field = this.#built({ kind: 'literal', at: name.at, value: name.text }, []);
      return this.#call(operators.optionalSelect, dot.at, [operand, field]);
    }
    if (!this.#isAt('(')) {
      return this.#built({ kind: 'select', at: dot.at, operand, field: name.text, isTest: false }, [operand]);
    }
    const { at } = this.#take();
    return this.#callOrMacro({ name: name.text, at, target: operand, args: this.#list(')', () => this.#expression()) });
  }

  #name(): Token {
    const token = this.#take();
    if (token.kind === 'escaped') this.#report(token.at, "unsupported syntax: '`'");
    else if (token.kind !== 'identifier') {
      this.#next--;
      this.#fail(token, this.#unexpected('{IDENTIFIER, ESC_IDENTIFIER}', this.#peek(1).kind === 'identifier'));
    }
    return token;
  }

  #callOrMacro(call: MacroCall): Expression {
    const expanded = expandMacro(call, this.#options);
    if (expanded && 'message' in expanded) return this.#report(expanded.at, expanded.message);
    const { name, at, target, args } = call;
    const parts = target ? [target, ...args] : args;
    return this.#built(expanded ?? { kind: 'call', at, name, args, ...(target && { target }) }, parts);
  }

  /** Parses comma-separated items up to and including the closing token `end`. */
  #list<T>(end: ')' | ']' | '}', item: () => T): readonly T[] {
    const items: T[] = [];
    const others = end === ')' ? [end] : [end, ',', '?'];
    while (!this.#isAt(end)) {
      const canBegin = canStart(this.#token) || (end !== ')' && this.#isAt('?')) || this.#token.kind === 'escaped';
      if (!canBegin) this.#fail(this.#token, this.#unexpected(startText(...others), canStart(this.#peek(1))));
      items.push(item());
      if (!this.#takeIf(',')) break;
      if (end === ')' && this.#isAt(')')) this.#fail(this.#token, this.#unexpected(startText(), false));
    }
    this.#expect(end, items.length === 0 || end === ')' ? undefined : ',');
    return items;
  }

  #primary(): Expression {
    const token = this.#token;
    if (this.#isAt('.') || token.kind === 'identifier') return this.#named();
    if (this.#takeIf('(')) {
      const inner = this.#expression();
      this.#expect(')');
      return inner;
    }
    if (this.#takeIf('[')) {
      const elements = this.#list(']', () => this.#element());
      return this.#built(
        { kind: 'list', at: token.at, elements },
        elements.map(({ value }) => value),
      );
    }
    if (this.#takeIf('{')) {
      const entries = this.#list('}', () => this.#entry());
      return this.#built(
        { kind: 'map', at: token.at, entries },
        entries.flatMap(({ key, value }) => [key, value]),
      );
    }
    if (!canStart(token)) this.#fail(token, this.#unexpected(startText(), canStart(this.#peek(1))));
    return this.#literal();
  }

  #literal(): Expression {
    const sign = this.#takeIf('-');
    const token = this.#take();
    const parsed: Value | { readonly problem: string } = parseLiteral(token, sign !== undefined);
    const at = sign?.at ?? token.at;
    if (typeof parsed === 'object' && parsed !== null && 'problem' in parsed) return this.#report(at, parsed.problem);
    return this.#built({ kind: 'literal', at, value: parsed }, []);
  }

  #element(): Element {
    const isOptional = this.#takeIf('?') !== undefined;
    return { value: this.#expression(), isOptional };
  }

  #entry(): Entry {
    const { value: key, isOptional } = this.#element();
    this.#expect(':');
    return { key, value: this.#expression(), isOptional };
  }

  #field(): Field {
    const isOptional = this.#takeIf('?') !== undefined;
    const { text: name } = this.#name();
    const { at } = this.#expect(':');
    return { name, at, value: this.#expression(), isOptional };
  }

  /** Parses an expression that starts with a name: a variable, a function call or an object literal. */
  #named(): Expression {
    const start = this.#token;
    const dot = this.#takeIf('.') ? '.' : '';
    const name = this.#take();
    if (name.kind !== 'identifier') {
      this.#next--;
      this.#fail(name, this.#unexpected('IDENTIFIER', this.#peek(1).kind === 'identifier'));
    }
    const object = this.#object(dot + name.text);
    if (object) return object;
    if (reserved.has(name.text)) return this.#report(start.at, `reserved identifier: ${name.text}`);
    const open = this.#takeIf('(');
    if (!open) return this.#built({ kind: 'identifier', at: name.at, name: dot + name.text }, []);
    const args = this.#list(')', () => this.#expression());
    return this.#callOrMacro({ name: dot + name.text, at: open.at, args });
  }

  /**
   * Parses the rest of an object literal such as `Object.spec{…}`, after its first name. Returns undefined and consumes
   * nothing if no brace follows the dotted name.
   */
  #object(first: string): Expression | undefined {
    let typeName = first;
    let ahead = 0;
    for (; this.#peek(ahead).text === '.' && this.#peek(ahead + 1).kind === 'identifier'; ahead += 2) {
      typeName += `.${this.#peek(ahead + 1).text}`;
    }
    const brace = this.#peek(ahead);
    if (brace.kind !== 'mark' || brace.text !== '{') return undefined;
    this.#next += ahead + 1;
    const fields = this.#list('}', () => this.#field());
    return this.#built(
      { kind: 'object', at: brace.at, typeName, fields },
      fields.map(({ value }) => value),
    );
  }
}

export interface Parsed {
  /** The syntax tree, or undefined if there was a syntax error. */
  readonly expression?: Expression;
  /** The syntax errors. The list is empty if the expression is ready for type checking. */
  readonly issues: readonly Issue[];
}

export function parseExpression(source: string, options: MacroOptions = {}): Parsed {
  const length = source.length > maxLength ? Array.from(source).length : source.length;
  if (length > maxLength) {
    const message = `expression code point size exceeds limit: size: ${length}, limit ${maxLength}`;
    return { issues: [{ at: nowhere, message }] };
  }
  const parser = new Parser(source, options);
  try {
    const expression = parser.whole();
    return parser.issues.length > 0 ? { issues: parser.issues } : { expression, issues: [] };
  } catch (error) {
    if (error instanceof Unreadable) return { issues: parser.issues };
    throw error;
  }
}
