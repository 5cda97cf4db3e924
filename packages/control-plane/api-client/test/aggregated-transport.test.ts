import { type Transport, createMemoryServer } from '@flotilla/api-client';
import t from 'tap';
import { aggregatedTransport } from '../dist/transport/aggregated-transport.js';

const metric = {
  group: 'custom.metrics.k8s.io',
  version: 'v1beta2',
  resource: 'pods',
  namespace: 'default',
  name: '*',
};
const pod = { group: '', version: 'v1', resource: 'pods', namespace: 'default', name: 'web' };

/** A server of built-in kinds, and a way over REST that knows everything. */
function connections() {
  const asked: string[] = [];
  const rest = {
    get: ({ group }: typeof metric) => Promise.resolve(asked.push(`get ${group}`)),
    async *watch({ group }: typeof metric) {
      yield await Promise.resolve(asked.push(`watch ${group}`));
    },
    close: () => void asked.push('close'),
  } as unknown as Transport;
  const transport = aggregatedTransport(createMemoryServer().client().transport, () => {
    asked.push('open');
    return rest;
  });
  return { asked, transport };
}

t.test('a resource of an aggregated server is reached over REST', async (t) => {
  const { asked, transport } = connections();
  await transport.get(metric, {});
  for await (const _ of transport.watch(metric, {})) break;
  transport.close();
  t.strictSame(asked, ['open', 'get custom.metrics.k8s.io', 'watch custom.metrics.k8s.io', 'close']);
});

t.test('an object that is absent is not looked for twice', async (t) => {
  const { asked, transport } = connections();
  await t.rejects(transport.get(pod, {}), { name: 'ApiError', reason: 'NotFound' });
  transport.close();
  t.strictSame(asked, []);
});
