/**
 * Runs every pod test case in this folder on each runtime that supports it, with one cluster per runtime. Outside the
 * full-size test suite, only a sample of the cases runs, mostly on the default runtime.
 */
import t from 'tap';
import { fullSizeOnly, sampledTests } from '@flotilla/base/test/support/test-run';
import { trySandbox } from '@flotilla/runtime';
import { testImage, withContainerd } from '@flotilla/runtime/test/support/containerd-bench';
import { longTimeouts, smallCluster, startCluster } from '../../../support/cluster.ts';
import { missingTools } from '../../../support/tools.ts';
import { startContainerdCluster } from './containerd-cluster.ts';
import { checkRule, type Rule, type RuntimeName } from './rule.ts';
import { streamRules } from './streams.ts';
import { usageRules } from './usage.ts';
import { wishRules } from './pod-spec.ts';

const rules: readonly Rule[] = [...streamRules, ...usageRules, ...wishRules];

const trial = await trySandbox();
const withoutSandbox = trial.works ? false : `${trial.reason}; ${trial.remedy}`;
const skips: Readonly<Record<RuntimeName, string | false>> = {
  process: false,
  sandbox: withoutSandbox,
  containerd: withContainerd.skip,
};
/**
 * Environment variables that select a subset of the tests, such as `RUNTIME=sandbox RULE='terminal|copied'`. `RULE` is
 * a regular expression for the test names.
 */
const { RUNTIME: chosenRuntime, RULE: chosenRule = '' } = process.env;

for (const runtime of ['process', 'sandbox', 'containerd'] as const) {
  if (chosenRuntime !== undefined && chosenRuntime !== runtime) continue;
  const skip = missingTools('kubectl', 'curl') || skips[runtime] || (runtime === 'containerd' && fullSizeOnly.skip);
  t.test(`pods behave as Kubernetes specifies on the ${runtime} runtime`, { skip, jobs: 2 }, async (t) => {
    const bench =
      runtime === 'containerd'
        ? { cluster: await startContainerdCluster(t), image: testImage }
        : { cluster: await startCluster(t, { ...smallCluster, ...longTimeouts, runtime }), image: 'none' };
    const own = rules.filter(({ name, on }) => (on?.includes(runtime) ?? true) && new RegExp(chosenRule).test(name));
    const step = runtime === 'sandbox' ? 3 : 8;
    await Promise.all(
      sampledTests(own, chosenRule === '' ? step : 1).map(([rule, sample]) =>
        t.test(rule.name, { ...sample, buffered: true }, (t) => checkRule(t, rule, { ...bench, kubectl: 'kubectl' })),
      ),
    );
  });
}
