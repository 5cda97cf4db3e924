/** Tests the extension points from `reserve` to `postBind`, using a custom plugin that records its calls. */
import { fileURLToPath } from 'node:url';
import { events, nodes, pods } from '@flotilla/api';
import { defaultConfiguration, defaultProfileConfiguration } from '@flotilla/scheduler';
import t, { type Test } from 'tap';
import { cluster } from './support/cluster.ts';
import { node, pod } from './support/objects.ts';
import { type Recording, permitTimeoutMs } from './support/recording-plugin.ts';

const name = fileURLToPath(new URL('support/recording-plugin.js', import.meta.url));

/**
 * Starts a cluster with one node and a pod named `asking` that fills the node. `permit` sets the recording plugin's
 * permit decision. The backoff is long enough that a failed binding is not retried during a test.
 */
async function asking(t: Test, permit: string) {
  const recording: Recording = { calls: [], answer: () => undefined };
  const multiPoint = { enabled: [{ name, weight: undefined }], disabled: [] };
  const profile = {
    ...defaultProfileConfiguration,
    plugins: { ...defaultProfileConfiguration.plugins, multiPoint },
    pluginConfig: [{ name, args: recording }],
  };
  const fixture = await cluster(t, { ...defaultConfiguration, profiles: [profile], podInitialBackoffSeconds: 10 });
  const { client, run } = fixture;
  const whole = pod('asking', { cpu: '4' });
  await client.resource(nodes).create(node('a'));
  await client.resource(pods).create({ ...whole, metadata: { ...whole.metadata, annotations: { permit } } });
  await run(1000);
  const told = async (): Promise<readonly (string | undefined)[]> =>
    (await client.resource(events).list()).items
      .filter(({ involvedObject }) => involvedObject.name === 'asking')
      .map(({ message }) => message);
  return { ...fixture, recording, told };
}

t.test(
  'the scheduler calls reserve, permit, preBind and postBind once each for a pod that the permit plugin allows',
  async (t) => {
    const { recording, place } = await asking(t, 'allow');
    t.same(recording.calls, ['reserve', 'permit', 'preBind', 'postBind a']);
    t.equal(await place('asking'), 'a');
  },
);

t.test('the scheduler unreserves a pod that the permit plugin denies and records the reason in an Event', async (t) => {
  const { recording, place, told, metrics } = await asking(t, 'deny');
  t.same(recording.calls, ['reserve', 'permit', 'unreserve']);
  t.equal(await place('asking'), '');
  t.same(await told(), ['not today']);
  t.match(await metrics(), /^scheduler_schedule_attempts_total\{result="unschedulable".* 1$/m);
});

t.test(
  'the scheduler binds a pod that is waiting at the permit extension point once the plugin allows it',
  async (t) => {
    const { recording, place, run } = await asking(t, 'wait');
    t.same(recording.calls, ['reserve', 'permit']);
    t.equal(await place('asking'), '');
    recording.answer({ outcome: 'allow' });
    await run(100);
    t.same(recording.calls, ['reserve', 'permit', 'preBind', 'postBind a']);
    t.equal(await place('asking'), 'a');
  },
);

for (const [ending, reason] of Object.entries({ denial: 'no', 'time-out': 'timed out waiting for a permit' })) {
  t.test(
    `a pod that is waiting at the permit extension point keeps its node capacity reserved until a ${ending} ends the wait`,
    async (t) => {
      const { client, recording, place, run, told } = await asking(t, 'wait');
      await client.resource(pods).create(pod('next', { cpu: '1' }));
      await run(500);
      t.match(await place('next'), /Insufficient cpu/);
      if (ending === 'denial') recording.answer({ outcome: 'deny', reason });
      await run(ending === 'denial' ? 1000 : permitTimeoutMs);
      t.same(recording.calls.slice(0, 3), ['reserve', 'permit', 'unreserve']);
      t.same([await place('asking'), await place('next')], ['', 'a']);
      t.same(await told(), [reason]);
    },
  );
}

t.test(
  'the failed binding of a deleted pod does not release the capacity reserved for a new pod with the same name',
  async (t) => {
    const { client, recording, place, run } = await asking(t, 'wait');
    const answerOld = recording.answer.bind(recording);
    const again = pod('asking', { cpu: '4' });
    await client.resource(pods).delete({ namespace: 'default', name: 'asking' });
    await client.resource(pods).create({ ...again, metadata: { ...again.metadata, annotations: { permit: 'wait' } } });
    await client.resource(pods).create(pod('next', { cpu: '4' }));
    await run(200);
    answerOld({ outcome: 'deny', reason: 'no' });
    await run(200);
    recording.answer({ outcome: 'allow' });
    await run(200);
    t.equal(await place('asking'), 'a');
    t.match(await place('next'), /Insufficient cpu/);
  },
);

t.test(
  'the scheduler limits pending bindings, so a high-priority pod does not wait behind all pods that were created before it',
  async (t) => {
    const { client, hold, run, place } = await cluster(t);
    await client.resource(nodes).create(node('a', { pods: '500' }));
    const release = hold(({ ref }) => ref.subresource === 'binding');
    for (let i = 0; i < 500; i++) await client.resource(pods).create(pod(`early-${i}`));
    await run(1000);
    await client.resource(pods).create(pod('urgent', { priority: 10, preemptionPolicy: 'Never' }));
    await run(1000);
    release();
    await run(2000);
    t.equal(await place('urgent'), 'a');
    const { items } = await client.resource(pods).list();
    t.equal(items.filter(({ spec }) => spec.nodeName === 'a').length, 500, 'the others go on after the wait');
  },
);
