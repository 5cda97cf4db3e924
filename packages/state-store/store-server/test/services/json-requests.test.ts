/**
 * Tests how the JSON gateway splits a request body into values. Parsing must take linear time; with quadratic work, the
 * last test would time out.
 */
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

t.test('readJsonValues yields the same values wherever the body is split into chunks', async (t) => {
  const text = '{"a":"}\\""} {"b":{}}{}\n';
  for (let cut = 0; cut <= text.length; cut++) {
    t.strictSame(await valuesOf([text.slice(0, cut), text.slice(cut)]), [{ a: '}"' }, { b: {} }, {}]);
  }
});

t.test('readJsonValues reads a 20 MB value that ends in 100,000 tiny chunks without quadratic slowdown', async (t) => {
  const rest = Array.from({ length: 100_000 }, () => ' ');
  t.strictSame(await valuesOf([`{${' '.repeat(20_000_000)}`, ...rest, '}']), [{}]);
});
