/** The gateway reads a body in time that is linear in its size. With quadratic work, the last test would not end in its time. */
import t from 'tap';
import { readJsonValues } from '../../dist/gateway/json-requests.js';

async function valuesOf(chunks: readonly string[]): Promise<readonly unknown[]> {
  async function* body(): AsyncGenerator<string> {
    yield* chunks;
  }
  const values: unknown[] = [];
  for await (const value of readJsonValues(body(), Infinity)) values.push(value);
  return values;
}

t.test('values are found wherever the body is cut', async (t) => {
  const text = '{"a":"}\\""} {"b":{}}{}\n';
  for (let cut = 0; cut <= text.length; cut++) {
    t.strictSame(await valuesOf([text.slice(0, cut), text.slice(cut)]), [{ a: '}"' }, { b: {} }, {}]);
  }
});

t.test('a long value may end in many small chunks', async (t) => {
  const rest = Array.from({ length: 100_000 }, () => ' ');
  t.strictSame(await valuesOf([`{${' '.repeat(20_000_000)}`, ...rest, '}']), [{}]);
});
