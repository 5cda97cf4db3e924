/**
 * These tests check the three syntaxes that the Compose loader parses: YAML as Docker Compose's Go parser reads it,
 * variable substitution, and `.env` files.
 */
import t from 'tap';
import { asJson } from '../../support/results.ts';
import { load, loadingError, printConfig, printWeb, web } from '../../support/projects.ts';

await t.test(
  "an unquoted YAML scalar in a service's environment is converted to the same string as in Docker Compose",
  async (t) => {
    const cases = [
      ['True', 'true'],
      ['FALSE', 'false'],
      ['tRUE', 'tRUE'],
      ['untrue', 'untrue'],
      ['True1', 'True1'],
      ['yes', 'yes'],
      ['~', null],
      ['Null', null],
      ['', null],
      ['nullable', 'nullable'],
      ['0', '0'],
      ['+1', '1'],
      ['-12', '-12'],
      ['010', '8'],
      ['-0o17', '-15'],
      ['0x1f', '31'],
      ['0b11', '3'],
      ['089', '89'],
      ['1_000', '1000'],
      ['_1', '_1'],
      ['12345678', '12345678'],
      ['18446744073709551615', '18446744073709551615'],
      ['18446744073709551616', '1.8446744073709552e+19'],
      ['1.50', '1.5'],
      ['-.250', '-0.25'],
      ['+10.', '10'],
      ['1e3', '1000'],
      ['1E+03', '1000'],
      ['999999.0', '999999'],
      ['1000000.0', '1e+06'],
      ['0.00010', '0.0001'],
      ['0.00001', '1e-05'],
      ['1e30', '1e+30'],
      ['1e999', '1e999'],
      ['1.2.3', '1.2.3'],
      ['v1', 'v1'],
      ['12:30', '12:30'],
      ['"010"', '010'],
      ['!!str 010', '010'],
    ] as const;
    const lines = cases.map(([written], index) => `      V${index}: ${written}`);
    const { environment } = printWeb(`services:\n  web:\n    image: i\n    environment:\n${lines.join('\n')}`);
    for (const [index, [written, value]] of cases.entries())
      t.equal((environment as Record<string, unknown>)[`V${index}`], value, `"${written}" becomes ${value}`);
  },
);

await t.test(
  'compose config prints a top-level x- extension with the YAML types of its values preserved',
  async (t) => {
    const config = printConfig(`${web()}\nx-own: {a: [1, true, "1", ~], b: {c: 1.5}, d: $$A}`);
    t.strictSame(config['x-own'], { a: [1, true, '1', null], b: { c: 1.5 }, d: '$$A' });
  },
);

await t.test(
  "with a YAML merge key, a mapping's own keys override merged keys, and earlier merged mappings override later ones",
  async (t) => {
    const anchors = 'x-a: &a {user: a, hostname: a}\nx-b: &b {user: b, hostname: b, tty: true}\nx-c: &c {<<: *b}';
    const cases = [
      ['<<: *a', { user: 'a', hostname: 'a' }],
      ['user: own, <<: *a', { user: 'own', hostname: 'a' }],
      ['<<: *a, user: own', { user: 'own', hostname: 'a' }],
      ['<<: [*a, *b]', { user: 'a', hostname: 'a', tty: true }],
      ['<<: *c', { user: 'b', hostname: 'b', tty: true }],
    ] as const;
    for (const [keys, service] of cases) t.strictSame(printWeb(`${anchors}\n${web(keys)}`), service, keys);
  },
);

await t.test('a YAML alias in a compose file refers to the closest preceding anchor of that name', async (t) => {
  t.strictSame(printWeb(`x-a: &n first\nx-b: &n second\n${web('user: *n')}\nx-c: &n third`), { user: 'second' });
});

await t.test('loadProject reports a YAML error with its line number', async (t) => {
  const cases = [
    ['services:\n  web:\n    image: i\n    image: j', 'compose.yaml:4: key "image" already set in map'],
    ['\nx-a: *b', 'compose.yaml:2: unidentified alias "b"'],
    ['x-a: {[a]: b}', 'compose.yaml:1: keys must be strings'],
    ['x-a: {{ b }}', 'compose.yaml:1: keys must be strings'],
    ['x-a: {<<: b}', 'compose.yaml:1: << takes a mapping or a list of mappings'],
    ['x-a: &a [*a]', 'compose.yaml:1: exceeded max depth'],
    ['x-a: &a {<<: *a}', 'compose.yaml:1: << takes a mapping or a list of mappings'],
    ['[a]', 'compose.yaml:1: the top level must be a mapping'],
    ['!reset {}', 'compose.yaml:1: the top level must be a mapping'],
    ['', 'compose.yaml: empty compose file'],
    [
      'services:\n  web:\n    dns:\n      - a\n      - [b]',
      'compose.yaml:5: services.web.dns[1]: must be a string (quote it), not a list',
    ],
  ] as const;
  for (const [text, message] of cases) t.equal(loadingError(text), message, message);
  t.match(
    loadingError('name: a\nservices: "open'),
    /^compose\.yaml:2: unexpected end of the stream within a double quoted scalar$/,
  );
});

const env = { SET: 'value', EMPTY: '', DOLLAR: 'a$SET', _low9: 'low' };
const labeled = (template: string): string => web(`labels: {a: ${JSON.stringify(template)}}`);

await t.test('loadProject substitutes variables as the Compose Specification defines', async (t) => {
  const cases = [
    ['$SET', 'value'],
    ['a${SET}b$SET.c', 'avaluebvalue.c'],
    ['$_low9', 'low'],
    ['$DOLLAR', 'a$SET'],
    ['$$SET $${SET}', '$SET ${SET}'],
    ['$ a$ $1', '$ a$ $1'],
    ['${EMPTY}', ''],
    ['${SET:-d} ${EMPTY:-d} ${UNSET:-d}', 'value d d'],
    ['${SET-d} ${EMPTY-d} ${UNSET-d}', 'value  d'],
    ['${SET:+r} ${EMPTY:+r} ${UNSET:+r}', 'r  '],
    ['${SET+r} ${EMPTY+r} ${UNSET+r}', 'r r '],
    ['${SET:?e} ${EMPTY?e}', 'value '],
    ['${UNSET:-}', ''],
    ['${UNSET:-${EMPTY:-$SET}b}c}', 'valuebc}'],
    ['${SET:+<$SET>}', '<value>'],
    ['${UNSET:-{a}}', '{a}'],
    ['${UNSET:-{a}', '{a'],
    ['${SET:-${UNSET:?never read}}', 'value'],
    ['$COMPOSE_PROJECT_NAME', 'shop'],
  ] as const;
  for (const [template, value] of cases) {
    const { project, warnings } = load(labeled(template), { env });
    t.strictSame([project.services['web']?.labels?.['a'], warnings], [value, []], template);
  }
});

await t.test(
  'loadProject substitutes variables in list items, numbers and booleans, but not in mapping keys',
  async (t) => {
    t.strictSame(
      printWeb(web('dns: [$SET], labels: {$SET: a}, scale: $TWO, tty: $YES'), {
        env: { ...env, TWO: '2', YES: 'true' },
      }),
      {
        dns: ['value'],
        labels: { $$SET: 'a' },
        scale: 2,
        tty: true,
      },
    );
  },
);

await t.test(
  'loadProject replaces an unset variable with an empty string, and warns once for each value that uses it',
  async (t) => {
    const { project, warnings } = load(labeled('<$UNSET${UNSET}>'), { env: { UNSET: undefined } });
    t.equal(project.services['web']?.labels?.['a'], '<>');
    t.strictSame(warnings, [
      'compose.yaml:1: services.web.labels.a: the UNSET variable is not set; defaulting to a blank string',
    ]);
  },
);

await t.test(
  'loadProject rejects a compose file in which a required variable has no value or a variable reference is malformed',
  async (t) => {
    const malformed = (template: string) =>
      [template, `invalid interpolation format in "${template}"; write $$ for a literal $`] as const;
    const cases = [
      ['${UNSET?}', 'required variable UNSET is missing a value'],
      ['${EMPTY:?set it to $SET}', 'required variable EMPTY is missing a value: set it to value'],
      ...['${', '${SET', '${}', '${1A}', '${SET:}', '${SET/a/b}', '${ SET}'].map(malformed),
    ];
    for (const [template, message] of cases)
      t.equal(loadingError(labeled(template), { env }), `compose.yaml:1: services.web.labels.a: ${message}`, template);
  },
);

await t.test('variable defaults in a compose file may be nested 100 levels deep, but no deeper', async (t) => {
  const nested = (depth: number): string => labeled(`${'${UNSET:-'.repeat(depth)}a${'}'.repeat(depth)}`);
  t.equal(loadingError(nested(100)), 'accepted');
  t.match(loadingError(nested(101)), /invalid interpolation format/);
});

const readEnvFile = (text: string, file = 'e'): unknown =>
  asJson(load(web(`env_file: [${file}]`), { tree: { e: text }, env }).project.services['web']?.environment);

await t.test("loadProject parses an env_file with Docker Compose's syntax rules", async (t) => {
  const cases = [
    ['comments and blank lines are skipped', '\ufeff# one\n\n  # two=2\nA=1', { A: '1' }],
    ['lines may end with CRLF', 'A=1\r\nSET\r\nB=2\r\n', { A: '1', SET: 'value', B: '2' }],
    ['export and spaces are dropped', 'export  A  =  two words  \nexported=1', { A: 'two words', exported: '1' }],
    ['a colon separates too', 'A: 1', { A: '1' }],
    ['a name may have dots, dashes, brackets and any letter', 'a.b-c[0]é=1', { 'a.b-c[0]é': '1' }],
    ['a comment needs a space before it', 'A=a#b # comment\nB="b" # comment', { A: 'a#b', B: 'b' }],
    ['a value may be empty', 'A=\nB=""\nC=', { A: '', B: '', C: '' }],
    ['a name alone takes the value of the shell', 'UNSET\nSET\n', { SET: 'value' }],
    ['the last value of a name wins', 'A=1\nA=2\nA\n', { A: '2' }],
    ['earlier lines are substituted', 'A=1\nB=$A${A}\nC="$B"', { A: '1', B: '11', C: '11' }],
    ['the shell wins in a substitution', 'SET=file\nA=$SET', { SET: 'file', A: 'value' }],
    ['single quotes are literal', String.raw`A='$SET \n \' a " # \'b'`, { A: String.raw`$SET \n ' a " # 'b` }],
    [
      'double quotes have escapes',
      String.raw`A="\a\b\f\n\r\t\v \"a\" \\ \$SET \q"`,
      { A: '\x07\b\f\n\r\t\v "a" \\ $SET \\q' },
    ],
    ['an escape may be octal', String.raw`A="\0101\0102"`, { A: 'AB' }],
    ['a quoted value may have several lines', 'A="one\ntwo"\nB=\'a\nb\'', { A: 'one\ntwo', B: 'a\nb' }],
  ] as const;
  for (const [title, text, values] of cases) t.strictSame(readEnvFile(text), values, title);
});

await t.test(
  'an env_file with format: raw keeps quotes, dollar signs and trailing comments in its values',
  async (t) => {
    const text = '# A=comment\n\n  A="$SET" # b=c\r\nEMPTIED=\nSET\nUNSET\n';
    t.strictSame(readEnvFile(text, '{path: e, format: raw}'), { A: '"$SET" # b=c', EMPTIED: '', SET: 'value' });
  },
);

await t.test('loadProject reports an error in an env_file with its line number', async (t) => {
  const cases = [
    ['A=1\n\nB="open', 'e:3: B: unterminated quoted value'],
    ["A='one\ntwo'\nB='open\n", 'e:3: B: unterminated quoted value'],
    ['A=1\ntwo words=2', 'e:2: expected NAME=value'],
    ['A=${B:?needed}', 'e:1: A: required variable B is missing a value: needed'],
  ] as const;
  for (const [text, message] of cases)
    t.equal(loadingError(web('env_file: e'), { tree: { e: text } }), message, message);
});
