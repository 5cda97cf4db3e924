/** Tests that 64-bit integers are parsed and serialized exactly, in JSON and in YAML. */
import {
  mayHaveLargeInteger,
  parseExactJson,
  parseUnboundedJson,
  stringifyExactJson,
  stringifyUnboundedJson,
} from '@flotilla/base';
import { formatYaml } from '@flotilla/base/format-yaml';
import { parseYaml } from '@flotilla/base/parse-yaml';
import t from 'tap';

t.test('only an int64 that is not a safe integer is parsed as a bigint, at every offset in the text', async (t) => {
  const cases: readonly (readonly [string, unknown])[] = [
    ['9007199254740991', 2 ** 53 - 1],
    ['9007199254740992', 2n ** 53n],
    ['-9007199254740993', -(2n ** 53n) - 1n],
    ['9223372036854775807', 2n ** 63n - 1n],
    ['-9223372036854775808', -(2n ** 63n)],
    ['9223372036854775808', 2 ** 63],
    ['9007199254740992.0', 2 ** 53],
    ['0.9007199254740993', 0.9007199254740993],
    ['1e18', 1e18],
    ['"a\\": 9007199254740993,"', 'a": 9007199254740993,'],
    ['{"a":"\\\\","b":[9007199254740993,1],"b":[2,9007199254740995]}', { a: '\\', b: [2, 9007199254740995n] }],
  ];
  for (const [text, value] of cases) {
    const parsed = Array.from({ length: 33 }, (_, offset) => parseExactJson(' '.repeat(offset) + text));
    t.strictSame(parsed, Array<unknown>(33).fill(value), text);
  }
});

t.test('text with large integers is unchanged by parsing and serializing', async (t) => {
  const texts = [
    '{"__proto__":9007199254740993,"9007199254740993":"9007199254740993"}',
    '[-9223372036854775807,{"a":[1.5,null,9223372036854775807]}]',
  ];
  for (const text of texts) t.equal(stringifyExactJson(parseExactJson(text)), text);
  t.throws(() => parseExactJson('{9007199254740993:1}'), SyntaxError);
});

t.test('digests, timestamps and fractions with many digits take the fast path', async (t) => {
  t.notOk(mayHaveLargeInteger('{"a":"sha256:12345678901234567f","b":"1700000000000000000","c":0.1234567890123456}'));
});

t.test('YAML keeps large integers', async (t) => {
  const { value } = parseYaml('a: 0x7fffffffffffffff\nb: -9007199254740993\nc: 7');
  t.equal(formatYaml(value), 'a: 9223372036854775807\nb: -9007199254740993\nc: 7\n');
});

void t.test('stringifyUnboundedJson keeps the value and the type of every number', async (t) => {
  const numbers = [1e20, -1e20, 1e21, 2 ** 53, 2 ** 53 - 1, 2 ** 60, 2 ** 60 + 256, 0.1234567890123456];
  for (const value of [...numbers, 10n ** 20n, -(2n ** 53n), [numbers, { id: 2n ** 64n, text: '1e20' }]])
    t.strictSame(parseUnboundedJson(stringifyUnboundedJson(value) ?? ''), value);
  t.equal(stringifyUnboundedJson([1e20, 2 ** 53 - 1, Infinity]), '[1e+20,9007199254740991,null]');
});
