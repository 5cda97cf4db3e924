/** Tests that a REST watch notices a connection that has silently stopped carrying data. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { secrets } from '@flotilla/api';
import { createApiClient, createInformer } from '@flotilla/api-client';
import { createTaskGroup } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { chooseWatchLimits } from '../dist/transport/rest-transport.js';

t.test('a watch that its caller resumes may be silent for at most 40 s, and other watches are not shortened', (t) => {
  const hints = { resumesWatch: true };
  t.same(chooseWatchLimits({ hints, timeoutSeconds: 600 }, 0.999), { timeoutSeconds: 35, silenceMaxMs: 40_000 });
  t.same(chooseWatchLimits({ hints, timeoutSeconds: 2 }, 0), { timeoutSeconds: 2, silenceMaxMs: 7000 });
  t.same(chooseWatchLimits({ timeoutSeconds: 600 }, 0), { timeoutSeconds: 600, silenceMaxMs: 605_000 });
  t.same(chooseWatchLimits({}, 0), {});
  t.end();
});

t.test('an informer requests short watches, and a watch fails if it is silent beyond its timeout', async (t) => {
  const watches: string[] = [];
  const server = createServer(({ url = '' }, response) => {
    if (!url.includes('watch=true')) return void response.end('{"metadata":{"resourceVersion":"1"}}');
    watches.push(url);
    if (!url.includes('unanswered')) response.flushHeaders();
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = createApiClient({
    transport: 'rest',
    server: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
  });
  const group = createTaskGroup();
  t.teardown(async () => {
    await group.close();
    client.close();
    server.close();
  });
  createInformer(client, secrets).start(group);
  t.match(await until(() => watches[0]), /timeoutSeconds=3[0-5]&/);
  const watch = (namespace: string) =>
    client.resource(secrets).watch({ namespace, timeoutSeconds: 1 })[Symbol.asyncIterator]().next();
  await Promise.all(['answered', 'unanswered'].map((one) => t.rejects(watch(one), { code: 'API_UNREACHABLE' })));
});
