/** `/healthz`, `/livez`, `/readyz`: `ok`, a list with `?verbose`, or one check by its own path. */
import { errorMessageOf, timeoutSignal } from '@flotilla/base';
import { type CheckResult, createHealthMetrics } from '@flotilla/base/metrics';
import { type Answer, type Exchange, textAnswer } from '../http/exchange.ts';

/** A check throws if it fails. */
export type HealthCheck = (signal: AbortSignal) => Promise<void> | void;

export interface Health {
  /** Undefined for a path that is not about health. */
  answer(exchange: Exchange): Promise<Answer> | undefined;
  /** The text of `/metrics/slis`. */
  slis(): Promise<string>;
}

/** A store that takes longer than this is not ready, milliseconds. */
const checkMs = 2_000;

/** @param readiness what must hold beside being alive, by name. */
export function createHealth(readiness: Readonly<Record<string, HealthCheck>>): Health {
  const alive: Readonly<Record<string, HealthCheck>> = { ping: () => undefined };
  const checksOf: Readonly<Record<string, Readonly<Record<string, HealthCheck>>>> = {
    '/healthz': { ...alive, ...readiness },
    '/livez': alive,
    '/readyz': { ...alive, ...readiness },
  };

  const metrics = createHealthMetrics();

  return {
    slis: () => metrics.text(),
    answer({ url, signal }) {
      const [, root = '', name] = /^(\/[^/]+)(?:\/([^/]+))?\/?$/.exec(url.pathname) ?? [];
      const checks = Object.hasOwn(checksOf, root) ? checksOf[root] : undefined;
      if (!checks) return undefined;
      const asked = name === undefined ? checks : pick(checks, name);
      if (!asked) return undefined;
      const verbose = url.searchParams.has('verbose');
      return runChecks(asked, signal).then((results) => {
        metrics.record(root.slice(1), results);
        return answerOf(root.slice(1), results, verbose);
      });
    },
  };
}

function pick(
  checks: Readonly<Record<string, HealthCheck>>,
  name: string,
): Readonly<Record<string, HealthCheck>> | undefined {
  const check = Object.hasOwn(checks, name) ? checks[name] : undefined;
  return check && { [name]: check };
}

/** Runs all at once, none longer than a bound. */
export function runChecks(checks: Readonly<Record<string, HealthCheck>>, signal: AbortSignal): Promise<CheckResult[]> {
  const limited = AbortSignal.any([signal, timeoutSignal(checkMs)]);
  return Promise.all(
    Object.entries(checks).map(async ([name, check]) => {
      try {
        await check(limited);
        return { name, problem: undefined };
      } catch (error) {
        return { name, problem: errorMessageOf(error) };
      }
    }),
  );
}

function answerOf(what: string, results: readonly CheckResult[], verbose: boolean): Answer {
  const failed = results.filter(({ problem }) => problem !== undefined);
  if (failed.length === 0 && !verbose) return textAnswer(200, 'ok');
  const lines = results.map(({ name, problem }) =>
    problem === undefined ? `[+]${name} ok` : `[-]${name} failed: ${problem}`,
  );
  const verdict = failed.length === 0 ? 'passed' : 'failed';
  return textAnswer(failed.length === 0 ? 200 : 500, `${[...lines, `${what} check ${verdict}`].join('\n')}\n`);
}
