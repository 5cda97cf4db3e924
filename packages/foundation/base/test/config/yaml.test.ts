/** Tests the reader of users' files. `test/differential/saved-files.test.ts` compares it with kubectl and Compose. */
import { truncateSync } from 'node:fs';
import t from 'tap';
import { checkConfig, parseConfig } from '@flotilla/base/config-file';
import { coreScalars, parseYaml, parseYamlStream } from '@flotilla/base/parse-yaml';
import { anyText, boolean, integer, mapping } from '@flotilla/base/schema';
import { decodeText, fileMaxBytes, readFileBytes, readTextFile } from '@flotilla/base/text-file';

t.test('decodeText honors a byte order mark, and names the line of an invalid byte', async (t) => {
  const wide = Buffer.from('\uFEFFgrüße', 'utf16le');
  for (const bytes of [Buffer.from('grüße'), Buffer.from('\uFEFFgrüße'), wide, Buffer.from(wide).swap16()])
    t.equal(decodeText(bytes, 'f'), 'grüße');
  const refusals = [
    [Buffer.from('a\ngrüße', 'latin1'), 'line 2 of f is not valid UTF-8: save the file as UTF-8'],
    [Buffer.from('a', 'utf16le'), 'line 1 of f has a NUL character: save the file as UTF-8'],
    [wide.subarray(0, -1), 'line 1 of f is not valid UTF-16LE: save the file as UTF-8'],
  ] as const;
  for (const [bytes, message] of refusals) t.throws(() => decodeText(bytes, 'f'), { code: 'TEXT_INVALID', message });
});

t.test('a file of up to 64 MiB is read, and a larger or an endless one is refused', async (t) => {
  const file = `${t.testdir({ file: '' })}/file`;
  truncateSync(file, 64 * 1024 ** 2);
  t.equal(readFileBytes(file).length, fileMaxBytes);
  for (const size of [fileMaxBytes + 1, 2 ** 36]) {
    truncateSync(file, size);
    t.throws(() => readTextFile(file), { code: 'FILE_TOO_LARGE', message: `${file} is larger than 64 MiB` });
  }
  t.throws(() => readTextFile('/dev/zero', 2 ** 20), { message: '/dev/zero is larger than 1 MiB' });
});

t.test("`<<` overwrites the keys before it in a manifest, but not in YAML's own rules", async (t) => {
  const text = 'a: &a {x: 1, w: 1}\nb:\n  x: 2\n  <<: *a\n  w: 2\nc: {"<<": 3}';
  t.hasStrict(parseYaml(text).value, { b: { x: 1, w: 2 }, c: { '<<': 3 } });
  t.hasStrict(parseYaml('a: &a {x: 1}\nb:\n  <<: *a\n  ? x # long\n  : 2').value, { b: { x: 2 } }, 'an explicit key');
  t.hasStrict(parseYaml(text, { scalars: coreScalars }).value, { b: { x: 2, w: 2 } });
});

t.test('a syntax error names a space that was pasted from a web page', async (t) => {
  t.throws(() => parseYaml('# a\nname:\u00A0shop\nservices:\n  web: 1'), /line 2 has a no-break space \(U\+00A0\)/);
  t.throws(() => parseYaml('a:\n  b: 1\n\u2003c\nd: 1'), /line 3 has a typographic space \(U\+2003\)/);
  t.throws(() => parseYaml('a: "x\u00A0y"\n- b'), /^(?!.*space)/);
});

t.test('each format keeps its own reading of scalars', async (t) => {
  const text = '[yes, 0777, 0o17, 1_000, 1e3, 2001-01-01, 1:30, ~, "no", !!str 1, !!binary aGk=]';
  const common = [1000, '2001-01-01', '1:30', null, 'no', '1', 'hi'];
  t.strictSame(parseYaml(text).value, [true, 511, 15, 1000, ...common]);
  t.strictSame(parseYaml(text, { scalars: coreScalars }).value, ['yes', 777, 15, '1_000', ...common]);
});

t.test('a stream may have JSON objects in a row, and byte order marks between its documents', async (t) => {
  const read = (text: string) => parseYamlStream(text).map(({ value, line }) => [value, line]);
  t.strictSame(read('{"a": "}{"}\n\n{\n\t"b": {}\n}{}'), [
    [{ a: '}{' }, 1],
    [{ b: {} }, 3],
    [{}, 5],
  ]);
  t.strictSame(read('a: 1\n\uFEFF---\n\uFEFFb: 2\n'), [
    [{ a: 1 }, 1],
    [{ b: 2 }, 3],
  ]);
  t.throws(() => read('a: 1\n\uFEFFb: 2\n'), { message: /^line 2: a byte order mark .* ---/ });
  t.throws(() => read('a: "\x1b"'), { message: /^line 1: .*control character/ });
  t.throws(() => read('{"a": 1}\n{"a": [1,\n"b": }'), { message: /^line 3: / });
});

t.test('a single document may have empty neighbors, but no second one', async (t) => {
  t.strictSame(parseYaml('---\n# comment\n---\na: 1\n---\n').value, { a: 1 });
  t.throws(() => parseYaml('a: 1\n---\nb: 2'), { message: /^line 3: a second document/ });
});

t.test('aliases that expand without bound are refused', async (t) => {
  const levels = Array.from({ length: 12 }, (_, i) => `- &a${i + 1} [${`*a${i}, `.repeat(9)}]`);
  t.throws(() => parseYaml(['- &a0 x', ...levels].join('\n'), { maxLength: 1e5 }), { message: /too large/ });
  t.throws(() => parseYaml('&a [*a]'), { message: /max depth/ });
});

t.test(
  "checkConfig reads a scalar as text only where the field is a string, and names each problem's line",
  async (t) => {
    const schema = mapping({ name: anyText, on: boolean, port: integer(1, 9), more: mapping({ name: anyText }) });
    const config = parseConfig('name: 007\n"on": yes\nport: 70\nmore:\n  <<:\n    name: []', { file: 'f', code: 'X' });
    const { value, problems } = checkConfig(config, schema);
    t.hasStrict(value, { name: '007', on: true });
    t.strictSame(config.describe(problems), [
      'f:3: port must be a whole number from 1 to 9, not 70',
      'f:6: more.name must be a string',
    ]);
  },
);
