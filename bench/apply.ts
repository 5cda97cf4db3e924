/**
 * Measures how long a deployment takes. It applies `examples/web.yaml` to an idle cluster and records the time until
 * its three pods are Running, until they are Ready, and until its Service responds. The manifest is applied both with
 * kubectl (including kubectl's startup time) and directly through the API.
 */
import type { ApiClient } from '@flotilla/api-client';
import { exampleManifest, startCluster } from '#support/cluster.js';
import { missingTools } from '#support/tools.js';
import type { Benchmark } from './benchmark.ts';
import { Samples } from './samples.ts';
import { withScope } from '#support/scope.js';
import { createWeb, deleteWeb, openApi, untilAnswered, watchWeb } from './web.ts';

interface Moments {
  readonly runningMs: number;
  readonly readyMs: number;
  readonly firstAnswerMs: number;
  readonly allAnsweredMs: number;
}

/**
 * Applies the manifest by calling `give`, and returns the milliseconds from that call to each milestone of the rollout.
 */
async function measure(api: ApiClient, give: () => Promise<void>): Promise<Moments> {
  const over = new AbortController();
  // Abort after a timeout, so that a hung rollout ends the benchmark with an explanatory error instead of blocking
  // forever.
  const { signal } = over;
  const late = setTimeout(() => over.abort(new Error('the pods of web.yaml were not serving after 120 s')), 120_000);
  try {
    const { ready } = await watchWeb(api, signal);
    const startMs = performance.now();
    await give();
    const [pods, answers] = await Promise.all([ready, untilAnswered(api, signal)]);
    return {
      runningMs: pods.runningMs - startMs,
      readyMs: pods.readyMs - startMs,
      firstAnswerMs: answers.firstMs - startMs,
      allAnsweredMs: answers.allMs - startMs,
    };
  } catch (error) {
    // If the timeout has fired, report the timeout rather than the error with which the aborted requests failed.
    signal.throwIfAborted();
    throw error;
  } finally {
    clearTimeout(late);
    over.abort();
  }
}

export const benchmark: Benchmark = {
  runs: 5,
  run: ({ runs, say }) =>
    withScope(async (scope) => {
      const cluster = await startCluster(scope);
      const api = await openApi(scope, cluster);
      const byKubectl = async (): Promise<void> => {
        const { code, stderr } = await cluster.kubectl('apply', '-f', exampleManifest);
        if (code !== 0) throw new Error(`kubectl apply: ${stderr}`);
      };
      const samples = new Samples();
      const record = (by: string, moments: Moments): void => {
        const add = (what: string, value: number): void =>
          samples.add({ name: `${by}: ${what}`, side: 'flotilla', unit: 'ms' }, value);
        add('3 pods Running', moments.runningMs);
        add('3 pods Ready', moments.readyMs);
        add('first answer of the service', moments.firstAnswerMs);
        add('all replicas have answered', moments.allAnsweredMs);
        say(
          `${by}: Running after ${Math.round(moments.runningMs)} ms, answered by all after ${Math.round(moments.allAnsweredMs)} ms`,
        );
      };
      const noKubectl = missingTools('kubectl');
      if (noKubectl !== false) say(noKubectl);
      for (let run = 0; run < runs; run++) {
        if (noKubectl === false) {
          record('kubectl apply', await measure(api, byKubectl));
          await deleteWeb(api);
        }
        record('API', await measure(api, () => createWeb(api)));
        await deleteWeb(api);
      }
      return samples.rows();
    }),
};
