/** An in-memory stand-in for the store calls that the register clients of `flotilla chaos` make. */
import type { Kv } from '../../dist/chaos/register-clients.js';

interface Put {
  readonly key: string;
  readonly value: string;
}

export function createMemoryKv(): Kv {
  const values = new Map<string, string>();
  const read = (key: string) => ({ kvs: values.has(key) ? [{ value: Buffer.from(values.get(key) ?? '') }] : [] });
  return {
    range: async ({ key }: Put) => read(key),
    put: async ({ key, value }: Put) => values.set(key, value),
    async txn({
      compare: [{ operand }],
      success: [{ key, value }],
    }: {
      compare: [{ operand: unknown }];
      success: [Put];
    }) {
      if ((values.get(key) ?? 0) !== operand) return { succeeded: false, responses: [{ type: 'range', ...read(key) }] };
      values.set(key, value);
      return { succeeded: true, responses: [] };
    },
  } as never;
}
