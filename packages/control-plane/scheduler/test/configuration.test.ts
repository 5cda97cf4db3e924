/**
 * Tests the parsing of KubeSchedulerConfiguration: which files are accepted, and the error messages for invalid ones.
 */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  composeProfile,
  createReadOnlyContext,
  defaultProfileConfiguration,
  planProfile,
  readConfiguration,
  buildSnapshot,
} from '@flotilla/scheduler';
import t from 'tap';
import { cluster, configured } from './support/cluster.ts';

t.test(
  'enabling a scheduler plugin only at the filter extension point also enables its preFilter step, but not its score step',
  async (t) => {
    const plugins = {
      multiPoint: { disabled: [{ name: 'NodeResourcesFit' }] },
      filter: { enabled: [{ name: 'NodeResourcesFit' }] },
    };
    const { profiles, directory } = await configured(t, { profiles: [{ plugins }] });
    const plan = await planProfile(profiles[0] ?? defaultProfileConfiguration, directory);
    const [{ plugin } = {}] = composeProfile(plan, createReadOnlyContext(buildSnapshot([]))).plugins.slice(-1);
    t.match(plugin, { name: 'NodeResourcesFit', preFilter: Function, filter: Function });
    t.equal(plugin?.score, undefined);
  },
);

t.test('the error for an invalid scheduler configuration lists every problem', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'scheduler-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const file = join(directory, 'config.yaml');
  const head = 'apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\n';
  await writeFile(file, `${head}percentageOfNodesToScore: 20\nextenders: [{urlPrefix: x}]\nprofile: []\n`);
  await t.rejects(readConfiguration(file), {
    code: 'INVALID_OPTIONS',
    message: /percentageOfNodesToScore must not be set.*extenders are not supported.*profile is not known here/s,
  });
  await writeFile(
    file,
    `${head}profiles:\n- plugins: {multiPoint: {enabled: [{name: Nope}]}, preScore: {disabled: [{name: NodeAffinity}]}}\n` +
      '  pluginConfig: [{name: DefaultPreemption, args: {minCandidateNodesPercentage: 101}}]\n',
  );
  const { profiles, directory: at } = await readConfiguration(file);
  await t.rejects(Promise.all(profiles.map((profile) => planProfile(profile, at))), {
    message:
      /preScore of NodeAffinity is disabled, but its score needs it.*minCandidateNodesPercentage.*from 0 to 100.*no plugin Nope/,
  });
});

t.test(
  'a scheduler configuration accepts and validates kube-scheduler’s process settings, such as clientConnection',
  async (t) => {
    const clientConnection = { kubeconfig: '/etc/scheduler.conf', acceptContentTypes: '', qps: 50.5, burst: 100 };
    const read = await configured(t, { clientConnection, enableProfiling: true, enableContentionProfiling: false });
    t.equal(read.kubeconfig, '/etc/scheduler.conf');
    await t.rejects(configured(t, { clientConnection: { qps: 'many' }, leaderElection: { resourceName: 'a/b' } }), {
      message: /qps must be a number.*resourceName must be the name of a Lease/s,
    });
  },
);

t.test(
  'a scheduler configuration is rejected if a setting would be ignored or would break the first scheduling cycle',
  async (t) => {
    const required = 'requiredDuringSchedulingIgnoredDuringExecution';
    const added = (addedAffinity: unknown) => ({ name: 'NodeAffinity', args: { addedAffinity } });
    const withOperator = (operator: string) =>
      added({ [required]: { nodeSelectorTerms: [{ matchExpressions: [{ key: 'k', operator, values: ['v'] }] }] } });
    const defaultConstraints = [{ topologyKey: 'zone', maxSkew: 1, whenUnsatisfiable: 'DoNotSchedule' }];
    const plan = async (...pluginConfig: readonly unknown[]): Promise<unknown> => {
      const { profiles, directory } = await configured(t, { profiles: [{ pluginConfig }] });
      return Promise.all(profiles.map((profile) => planProfile(profile, directory)));
    };
    await t.resolves(plan(withOperator('In')));
    await t.rejects(plan(withOperator('in')), { message: /operator must be one of In, NotIn/ });
    await t.rejects(plan(added({ [required]: {} })), { message: /nodeSelectorTerms must be a list/ });
    await t.rejects(plan(added({ required: {} })), { message: /addedAffinity.required is not known here/ });
    await t.rejects(plan(added({}), added({})), { message: /pluginConfig\[1\] is a duplicate entry for NodeAffinity/ });
    await t.rejects(plan({ name: 'PodTopologySpread', args: { defaultConstraints } }), {
      message: /defaultingType must be List/,
    });
    await t.rejects(configured(t, { podInitialBackoffSeconds: 20 }), {
      message: /podMaxBackoffSeconds must not be less/,
    });
  },
);

t.test('the scheduler rejects a profile without a bind plugin at startup, even on a standby replica', async (t) => {
  const { start, run } = await cluster(t);
  await run(200);
  const plugins = { bind: { disabled: [{ name: 'DefaultBinder' }] } };
  await t.rejects(start(await configured(t, { profiles: [{ plugins }] })), {
    code: 'INVALID_PROFILE',
    message: /at least one bind plugin is required/,
  });
});
