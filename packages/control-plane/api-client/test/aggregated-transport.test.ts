/** Tests that aggregatedTransport falls back to REST for the resources of aggregated APIs, and only for those. */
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

/**
 * Creates an aggregated transport over an in-memory server, which has only the built-in kinds, and a fake REST
 * transport, which serves any resource. `asked` records the calls to the REST transport.
 */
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

t.test('aggregatedTransport uses REST to get and watch a resource of an aggregated API', async (t) => {
  const { asked, transport } = connections();
  await transport.get(metric, {});
  for await (const _ of transport.watch(metric, {})) break;
  transport.close();
  t.strictSame(asked, ['open', 'get custom.metrics.k8s.io', 'watch custom.metrics.k8s.io', 'close']);
});

t.test('aggregatedTransport does not retry over REST when an object of a built-in kind is not found', async (t) => {
  const { asked, transport } = connections();
  await t.rejects(transport.get(pod, {}), { name: 'ApiError', reason: 'NotFound' });
  transport.close();
  t.strictSame(asked, []);
});
