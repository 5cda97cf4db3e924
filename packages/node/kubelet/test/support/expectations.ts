/** Assertions on only the fields that matter to a test, and tables of such assertions. */
import { inspect } from 'node:util';
import { isRecord } from '@flotilla/base';
import type { Test } from 'tap';

/**
 * Like `t.strictSame`, except that a RegExp matches a string, and that the fields which a non-empty object literal does
 * not list are ignored. Unlike in `t.match`, strings, Maps, `{}` and the lengths of arrays must be equal.
 */
export function checkFields(t: Test, actual: unknown, expected: unknown, message = 'has the expected fields'): void {
  t.currentAssert = checkFields;
  t.strictSame(selectFields(actual, expected), expected, message);
}

function selectFields(actual: unknown, expected: unknown): unknown {
  if (expected instanceof RegExp) return typeof actual === 'string' && expected.test(actual) ? expected : actual;
  if (typeof actual !== 'object' || actual === null) return actual;
  if (Array.isArray(expected))
    return Array.isArray(actual) ? actual.map((item, index) => selectFields(item, expected[index])) : actual;
  if (!isRecord(expected) || expected.constructor !== Object || Object.keys(expected).length === 0) return actual;
  return Object.fromEntries(
    Object.entries(expected).map(([key, field]) => [key, selectFields(Reflect.get(actual, key), field)]),
  );
}

/** Runs the cases in order, and compares each result as `checkFields` does. A case without a title shows its input. */
export async function checkCases<Input>(
  t: Test,
  run: (input: Input) => unknown,
  cases: readonly (readonly [input: NoInfer<Input>, expected: unknown, title?: string])[],
): Promise<void> {
  for (const [input, expected, title] of cases) {
    let outcome: unknown;
    try {
      outcome = await run(input);
    } catch (thrown) {
      if (!isRecord(expected) || !('thrown' in expected)) throw thrown;
      outcome = { thrown };
    }
    const shown = inspect(input, { depth: 6, breakLength: Infinity, maxStringLength: 60 });
    checkFields(t, outcome, expected, title ?? shown);
  }
}

type Text = string | RegExp;

/** Expects a case of `checkCases` to throw an error with this code. */
export const fails = (code: string, message: Text) => ({ thrown: { code, message } });

/** Expects a call of a spy whose first arguments are `args`. */
export const call = (name: string, ...args: readonly unknown[]) => ({
  name,
  ...(args.length > 0 && { args: Object.fromEntries(args.entries()) }),
});

export const callAt = (atMs: number, name: string, ...args: readonly unknown[]) => ({ ...call(name, ...args), atMs });

/** Expects an API object, such as a pod, with this name. */
export const named = (name: string) => ({ metadata: { name } });

export const normalEvent = (reason: string, message: Text = /./) => ({ type: 'Normal', reason, message });
export const warningEvent = (reason: string, message: Text = /./) => ({ type: 'Warning', reason, message });

/** Parses Prometheus' text format into the value of each series, keyed by its name and labels as they are written. */
export function parseSamples(text: string): Record<string, number> {
  const samples = [...text.matchAll(/^(\w+(?:\{.*\})?) (\S+)/gm)];
  return Object.fromEntries(
    samples.map(([, series = '', value]) => [series, value === '+Inf' ? Infinity : Number(value)]),
  );
}
