import { type Pod, pods } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { withInertPod } from '../../../dist/project/cluster/inert-pods.js';

function startInertPod() {
  const api = createMemoryServer().client();
  const resource = api.resource(pods);
  const list = async () => (await resource.list({ namespace: 'default' })).items;
  const inert = {
    container: { name: 'pull', image: 'app' },
    spec: {},
    isSettled: ({ status }: Pod) => status?.phase === 'Failed',
    signal: new AbortController().signal,
  };
  const result = withInertPod({ api, namespace: 'default' }, inert, ({ status }) => status?.phase);
  return { resource, list, result, findPod: () => until(async () => (await list())[0]) };
}

t.test('an inert pod is used once it has settled, and is then deleted', async (t) => {
  const { resource, list, result, findPod } = startInertPod();
  const status = { startTime: '2026-01-01T00:00:00Z' };
  const taken = await resource.updateStatus({ ...(await findPod()), status });
  await new Promise((resolve) => void setImmediate(resolve));
  await resource.updateStatus({ ...taken, status: { ...status, phase: 'Failed' } });
  t.equal(await result, 'Failed');
  t.strictSame(await list(), []);
});

t.test('the wait for an inert pod fails if somebody deletes the pod', async (t) => {
  const { resource, result, findPod } = startInertPod();
  const failure = t.rejects(result, { code: 404 });
  await resource.delete((await findPod()).metadata, { gracePeriodSeconds: 0 });
  await failure;
});
