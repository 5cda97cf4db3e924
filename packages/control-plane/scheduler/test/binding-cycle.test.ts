/** The extension points from `reserve` to `postBind`, as a plugin of one's own meets them. */
import { fileURLToPath } from 'node:url';
import { events, nodes, pods } from '@flotilla/api';
import { defaultConfiguration, defaultProfileConfiguration } from '@flotilla/scheduler';
import t, { type Test } from 'tap';
import { cluster } from './support/cluster.ts';
import { node, pod } from './support/objects.ts';
import { type Recording, permitTimeoutMs } from './support/recording-plugin.ts';

const name = fileURLToPath(new URL('support/recording-plugin.js', import.meta.url));

/** One node, and a pod `asking` that fills it. A pod whose binding failed is not tried again within a test. */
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

t.test('an allowed pod passes every extension point once', async (t) => {
  const { recording, place } = await asking(t, 'allow');
  t.same(recording.calls, ['reserve', 'permit', 'preBind', 'postBind a']);
  t.equal(await place('asking'), 'a');
});

t.test('a denied pod gives its reservation back and says why', async (t) => {
  const { recording, place, told, metrics } = await asking(t, 'deny');
  t.same(recording.calls, ['reserve', 'permit', 'unreserve']);
  t.equal(await place('asking'), '');
  t.same(await told(), ['not today']);
  t.match(await metrics(), /^scheduler_schedule_attempts_total\{result="unschedulable".* 1$/m);
});

t.test('a pod that waits for its permit is bound once the plugin allows it', async (t) => {
  const { recording, place, run } = await asking(t, 'wait');
  t.same(recording.calls, ['reserve', 'permit']);
  t.equal(await place('asking'), '');
  recording.answer({ outcome: 'allow' });
  await run(100);
  t.same(recording.calls, ['reserve', 'permit', 'preBind', 'postBind a']);
  t.equal(await place('asking'), 'a');
});

for (const [ending, reason] of Object.entries({ denial: 'no', 'time-out': 'timed out waiting for a permit' })) {
  t.test(`a pod that waits for its permit holds its room until a ${ending}`, async (t) => {
    const { client, recording, place, run, told } = await asking(t, 'wait');
    await client.resource(pods).create(pod('next', { cpu: '1' }));
    await run(500);
    t.match(await place('next'), /Insufficient cpu/);
    if (ending === 'denial') recording.answer({ outcome: 'deny', reason });
    await run(ending === 'denial' ? 1000 : permitTimeoutMs);
    t.same(recording.calls.slice(0, 3), ['reserve', 'permit', 'unreserve']);
    t.same([await place('asking'), await place('next')], ['', 'a']);
    t.same(await told(), [reason]);
  });
}

t.test('the failed binding of a deleted pod does not free the room of a new pod with its name', async (t) => {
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
});

for (const [need, spec, why] of [
  ['devices', { resourceClaims: [{ name: 'gpu', resourceClaimName: 'gpu' }] }, /\(resourceClaims\) is not supported/],
  ['a gang', { schedulingGroup: { podGroupName: 'gang' } }, /scheduling groups are not supported/],
] as const) {
  t.test(`a pod that asks for ${need} is never bound, and says why`, async (t) => {
    const { client, run, place, pod: get } = await cluster(t);
    // The node is too small as well, but a larger one would not help.
    await client.resource(nodes).create(node('a'));
    await client.resource(pods).create(pod('needy', { ...spec, cpu: '5' }));
    await run(1000);
    t.equal((await get('needy')).status?.phase, 'Pending');
    t.match(await place('needy'), why);
  });
}

t.test('an urgent pod does not wait behind the bindings of all pods that came before it', async (t) => {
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
});
