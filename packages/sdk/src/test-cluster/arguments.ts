/** Rejects the options that a test cluster's methods would ignore, which callers without a type checker would miss. */
import { OperatingError, findUnknownOptions, isRecord } from '@flotilla/base';
import type { ReadyOptions } from './api.ts';
import { defaultTimeoutMs } from './polling.ts';

/**
 * Splits the arguments of `ready` into the names and the options, which come last.
 * @throws OperatingError `INVALID_OPTIONS`
 */
export function parseReadyArguments(given: readonly (string | ReadyOptions)[]) {
  const last = given.at(-1);
  const options = typeof last === 'string' ? undefined : last;
  const names = given.filter((one) => typeof one === 'string');
  const { timeoutMs = defaultTimeoutMs } = options ?? {};
  const problems = findUnknownOptions(options, ['timeoutMs']);
  if (!(typeof timeoutMs === 'number' && timeoutMs >= 0)) problems.push('timeoutMs: expected a number, 0 or more');
  if (given.slice(0, -1).some((one) => typeof one !== 'string'))
    problems.push('expected names such as deployment/web, followed by at most one object of options');
  if (problems.length > 0) throw new OperatingError('INVALID_OPTIONS', problems.join('\n'));
  return { names, timeoutMs };
}

/**
 * Returns the same methods, which reject with `INVALID_OPTIONS` if an object follows their own parameters.
 * @param methods functions whose `length` is their number of parameters, so none may have a default value
 */
export function withoutOptions<M extends Record<string, (...given: never[]) => Promise<unknown>>>(methods: M): M {
  const checked = Object.entries(methods).map(([name, method]) => [
    name,
    async (...given: never[]) => {
      if (given.slice(method.length).some(isRecord))
        throw new OperatingError('INVALID_OPTIONS', `${name}() has no options`);
      return await method(...given);
    },
  ]);
  return Object.fromEntries(checked) as M;
}
