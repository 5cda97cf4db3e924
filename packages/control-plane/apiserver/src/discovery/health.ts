/**
 * Serves `/healthz`, `/livez` and `/readyz`. The response is `ok`, or a list of all checks with `?verbose`. Each check
 * also has its own subpath. With `?source`, the header `Flotilla-Source` tells the client from which address its request
 * came, so that `flotilla join` can detect NAT.
 */
import { errorMessageOf, timeoutSignal } from '@flotilla/base';
import { type CheckResult, createHealthMetrics } from '@flotilla/base/metrics';
import { type Answer, type Exchange, textAnswer } from '../http/exchange.ts';
import { plainIp } from '../request/source.ts';

/** A check throws if it fails. */
export type HealthCheck = (signal: AbortSignal) => Promise<void> | void;

export interface Health {
  /** Serves a health endpoint. Returns undefined for any other path. */
  answer(exchange: Exchange): Promise<Answer> | undefined;
  /** Returns the response body of `/metrics/slis`. */
  slis(): Promise<string>;
}

/** Timeout of the health checks. If the store takes longer to respond, the API server is reported as not ready. */
const checkMs = 2_000;

/**
 * Creates the handler of the health endpoints.
 * @param readiness the checks, by name, that `/readyz` and `/healthz` run in addition to the liveness check.
 */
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
    answer({ request, url, signal }) {
      const [, root = '', name] = /^(\/[^/]+)(?:\/([^/]+))?\/?$/.exec(url.pathname) ?? [];
      const checks = Object.hasOwn(checksOf, root) ? checksOf[root] : undefined;
      if (!checks) return undefined;
      const asked = name === undefined ? checks : pick(checks, name);
      if (!asked) return undefined;
      const verbose = url.searchParams.has('verbose');
      return runChecks(asked, signal).then((results) => {
        metrics.record(root.slice(1), results);
        const answer = answerOf(root.slice(1), results, verbose);
        if (!url.searchParams.has('source')) return answer;
        return { ...answer, headers: { ...answer.headers, 'flotilla-source': plainIp(request.socket.remoteAddress) } };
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

/** Runs all checks concurrently, with a timeout of `checkMs`, and returns their results. */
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
