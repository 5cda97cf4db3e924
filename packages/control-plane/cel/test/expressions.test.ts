/**
 * Tests the CEL implementation: conformance with the specification, error messages, cost estimates, and hostile
 * expressions.
 */
import { reportMeasurement } from '@flotilla/base/test/support/measurements';
import { compileExpression, createEnvironment, declaredSchema, isProgram, schemaReader } from '@flotilla/cel';
import fc from 'fast-check';
import t from 'tap';
import { failingCases, program, evaluateCase } from './support/conformance.ts';

const scopeWith = createEnvironment();
const scope = scopeWith(new Map());

void t.test('CEL expressions evaluate to the results in the cel-spec conformance cases', (t) => {
  t.strictSame(failingCases(new URL('../test/conformance.txt', import.meta.url), scope), []);
  t.end();
});

void t.test('CEL compile errors have the same messages as in Kubernetes', (t) => {
  const start =
    "{'[', '{', '(', '.', '-', '!', 'true', 'false', 'null', NUM_FLOAT, NUM_INT, NUM_UINT, STRING, BYTES, IDENTIFIER}";
  const cases: Readonly<Record<string, string>> = {
    '1 +': `Syntax error: mismatched input '<EOF>' expecting ${start}`,
    '1 2': "Syntax error: extraneous input '2' expecting <EOF>",
    '(1': "Syntax error: missing ')' at '<EOF>'",
    'a & b': "Syntax error: token recognition error at: '& '",
    if: 'reserved identifier: if',
    'foo.bar': "undeclared reference to 'foo' (in container '')",
    "1 + 'a'": "found no matching overload for '_+_' applied to '(int, string)'",
    "'a'.size(1)": "found no matching overload for 'size' applied to 'string.(int)'",
    "[1, 'a']": "expected type 'int' but found 'string'",
    'true && 1': "expected type 'bool' but found 'int'",
    '[1].all(1, true)': 'argument must be a simple name',
    "duration('x')": 'invalid duration argument',
    "'a'.matches('(')": 'invalid matches argument',
    "'%d'.format(['a'])": 'error during formatting: decimal clause can only be used on integers, was given string',
  };
  for (const [source, expected] of Object.entries(cases)) {
    const compiled = compileExpression(source, scope);
    const problem = isProgram(compiled) ? '' : compiled.problem;
    t.equal(problem.split('\n')[0]?.replace(/^compilation failed: ERROR: <input>:\d+:\d+: /u, ''), expected, source);
  }
  const marked = compileExpression('true &&\n  ☃ + foo', scope);
  t.match(
    !isProgram(marked) && marked.problem,
    "<input>:2:3: Syntax error: token recognition error at: '☃'\n |   ☃ + foo\n | ..＾",
  );
  t.end();
});

type Kind = 'text' | 'number' | 'truth' | 'numbers';

/**
 * Templates for generating random expressions of each result kind. A placeholder such as `$text` is replaced by another
 * expression of that kind.
 */
const forms: Readonly<Record<Kind, readonly string[]>> = {
  text: [
    '($text + $text)',
    '$text.replace($text, $text)',
    '($truth ? $text : $text)',
    '$text.substring($number)',
    "$text.split($text).join('+')",
    "'%s'.format([$numbers])",
    'self.names.map(n, n + $text).join()',
    'self.?text.orValue($text).upperAscii()',
  ],
  number: [
    '($number + $number)',
    '($number / $number)',
    'size($text)',
    '$text.indexOf($text)',
    '$numbers.sum()',
    '$numbers[$number]',
    'self.names.filter(n, n.startsWith($text)).size()',
  ],
  truth: [
    '($truth && $truth)',
    '($truth || !($truth))',
    '$number < $number',
    '$text == $text',
    '$text.contains($text)',
    "$text.matches('(a|b)*c[^d]{2,9}$')",
    '$numbers.all(i, i > 0 || $truth)',
    'self.names.exists(n, n == $text)',
    '$number in $numbers',
    'sets.contains($numbers, $numbers)',
  ],
  numbers: [
    '($numbers + $numbers)',
    '$numbers.map(i, i + $number)',
    '$numbers.filter(i, $truth)',
    '$numbers.sort()',
    '$numbers.distinct()',
    'lists.range($number)',
    '[$number, $number]',
  ],
};
const leaves: Readonly<Record<Kind, readonly string[]>> = {
  text: ["''", "'abc'", "'☃😀'", 'self.text', 'self.names[0]'],
  number: ['0', '1', '-7', '9223372036854775807', 'self.count'],
  truth: ['true', 'false', 'has(self.text)'],
  numbers: ['[7]', '[1, 2, 3]', 'self.counts'],
};

/**
 * Generates a random expression of the given kind. Each choice of template consumes one number from `choices`. Once the
 * numbers run out, only leaf expressions are used.
 */
function write(kind: Kind, choices: number[]): string {
  const choice = choices.shift();
  const among = choice === undefined || choice % 4 === 0 ? leaves[kind] : forms[kind];
  const form = among[(choice ?? 0) % among.length] ?? '';
  return form.replaceAll(/\$(text|numbers|number|truth)/gu, (_, inner: Kind) => write(inner, choices));
}

const schema = {
  type: 'object',
  properties: {
    text: { type: 'string', maxLength: 20 },
    count: { type: 'integer' },
    names: { type: 'array', maxItems: 5, items: { type: 'string', maxLength: 10 } },
    counts: { type: 'array', maxItems: 8, items: { type: 'integer' } },
  },
};
const declared = declaredSchema(schema, { name: 'self', isObjectOfItsOwn: false });
if (!declared) throw new Error('the schema declares nothing');
const selfScope = scopeWith(new Map([['self', declared.type]]));
const read = schemaReader(schema);

/** Evaluates an expression in which `self` is an object with one field, given as its name, schema and JSON value. */
function valueWith(source: string, [name, field, json]: readonly [string, object, unknown]): unknown {
  const words = { type: 'object', properties: { [name]: field } };
  const self = declaredSchema(words, { name: 'self', isObjectOfItsOwn: false });
  const compiled = compileExpression(source, scopeWith(new Map(self && [['self', self.type]])));
  return program(compiled).evaluate(() => schemaReader(words)({ [name]: json })).value;
}

void t.test('a field named after a CEL reserved word is accessible both escaped and unescaped', (t) => {
  const both = 'has(self.namespace) && self.namespace == "a" && self.__namespace__ == "a"';
  t.equal(valueWith(both, ['namespace', { type: 'string' }, 'a']), true);
  t.end();
});

void t.test('CEL findAll skips an empty match that directly follows another match', (t) => {
  t.equal(evaluateCase('"abbc".findAll("b*") == ["", "bb", ""]', scope), true);
  t.end();
});

void t.test('a list of type set keeps its set semantics when a CEL list literal is appended to it', (t) => {
  const set = { type: 'array', items: { type: 'integer' }, 'x-kubernetes-list-type': 'set' };
  t.equal(valueWith('self.a + [2, 3] == [3, 2, 1]', ['a', set, [1, 2]]), true);
  t.end();
});

void t.test('random CEL expressions never crash and never cost more than twice their estimate', (t) => {
  const objects = fc.record({
    text: fc.string({ maxLength: 20 }),
    count: fc.integer(),
    names: fc.array(fc.string({ maxLength: 10 }), { maxLength: 5 }),
    counts: fc.array(fc.integer(), { maxLength: 8 }),
  });
  const shapes = fc.tuple(
    fc.constantFrom<Kind>('text', 'number', 'truth', 'numbers'),
    fc.array(fc.nat(), { maxLength: 40 }),
  );
  fc.assert(
    fc.property(shapes, objects, ([kind, choices], object) => {
      const source = write(kind, [...choices]);
      const compiled = compileExpression(source, selfScope);
      // The only acceptable compile error is a failure in constant folding, such as an overflow, because the generated
      // expressions are otherwise valid.
      if (!isProgram(compiled)) return compiled.problem.startsWith('program instantiation failed');
      const self = read(object);
      const { cost } = compiled.evaluate((name) => (name === 'self' ? self : undefined));
      const { max } = compiled.estimate(declared.size);
      // The actual cost may be up to twice the estimate, because each element of a list that is built at run time costs
      // one unit more than estimated, as in Kubernetes.
      if (cost > 2 * max) throw new Error(`${source} cost ${cost}, estimated ${max}`);
      return true;
    }),
    { numRuns: 300 },
  );
  t.end();
});

void t.test('the CEL compiler never crashes on random or deeply nested input', (t) => {
  const pieces = [
    '(',
    ')',
    '[',
    '{',
    '}',
    '.',
    '?',
    ':',
    ',',
    '-',
    '!',
    '&&',
    'a',
    "'",
    '"""',
    '\\',
    '1',
    'u',
    '0x',
    '%',
    '☃',
    ' ',
    '`',
    'has',
    'map',
  ];
  fc.assert(
    fc.property(fc.array(fc.constantFrom(...pieces), { maxLength: 30 }), (parts) => {
      const compiled = compileExpression(parts.join(''), scope);
      return isProgram(compiled) || compiled.problem !== '';
    }),
    { numRuns: 500 },
  );
  const deep = [
    '('.repeat(5000),
    '-'.repeat(99_999),
    '[1]'.repeat(3000),
    `1${'+1'.repeat(9000)}`,
    `a${'.a'.repeat(9000)}`,
    '!'.repeat(9000),
  ];
  for (const text of deep) t.ok(!isProgram(compileExpression(text, scope)), text.slice(0, 10));
  t.ok(isProgram(compileExpression(`true${' && true'.repeat(9000)}`, scope)), 'conditions in a row are no depth');
  t.end();
});

void t.test('a CEL evaluation stops at its cost limit even if a single operation reads a huge value', (t) => {
  const items = Array.from({ length: 100_000 }, (_, index) => index);
  const big = schemaReader({
    type: 'object',
    properties: {
      counts: { type: 'array', items: { type: 'integer' } },
      text: { type: 'string' },
    },
  })({ counts: items, text: 'a'.repeat(1_000_000) });
  const endless = [
    'self.counts.all(i, self.counts == self.counts + [])',
    'self.counts.all(i, self.counts.map(j, j).size() > 0)',
    "self.text.replace('', self.text) == ''",
    "self.text.replace('a', self.text).size() > 0",
    "self.counts.all(i, '%s'.format([self.counts]) != '')",
    "self.counts.all(i, self.text.matches('(a?){500}a{500}$'))",
    "'%.999999999f'.format([1.0]) != ''",
    'self.counts.distinct().size() > 0',
    "self.counts.all(i, timestamp(i).getHours('Asia/Tokyo') < 25)",
  ];
  for (const source of endless) {
    const before = process.cpuUsage();
    const { value } = program(compileExpression(source, selfScope)).evaluate((name) =>
      name === 'self' ? big : undefined,
    );
    t.match(value, { message: 'operation cancelled: actual cost limit exceeded' }, source);
    const { user } = process.cpuUsage(before);
    reportMeasurement(t, 'CPU time until CEL reaches its cost limit', user / 1000);
  }
  t.end();
});
