/** Tests when the API server reuses a connection to a webhook, and when it must not. */
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo, Socket } from 'node:net';
import { createManualClock, dialTcp } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { createWebhookClient } from '../../dist/egress/post-json.js';
import { createAuthority } from '../support/certificates.ts';
import { outside } from '../support/outside.ts';

const [authority, stranger] = await Promise.all([createAuthority(), createAuthority()]);
const identity = await authority.server([{ type: 'dns', value: 'hook.default.svc' }]);

/** Starts a webhook behind a Service. It handles requests with the queued `faults`, and then answers `{}`. */
async function open(t: Test) {
  const faults: ((response: ServerResponse) => unknown)[] = [];
  const sockets: Socket[] = [];
  const server = createServer({ ...identity, keepAliveTimeout: 0 }, (request, response) => {
    request.resume().on('end', () => (faults.shift() ?? (() => response.end('{}')))(response));
  });
  await once(server.on('secureConnection', (socket) => sockets.push(socket)).listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const [dialed, clock] = [[] as string[], createManualClock()];
  const dial = ({ host }: { readonly host: string }) => {
    dialed.push(host);
    return dialTcp({ host: '127.0.0.1', port });
  };
  const client = createWebhookClient({ dial, outside }, clock);
  t.teardown(() => {
    client.close();
    server.close().closeAllConnections();
  });
  const post = ({ name = 'hook', ca = authority.ca, addresses = ['a'], timeoutSeconds = 600, url = '' } = {}) => {
    const metadata = { labels: { 'kubernetes.io/service-name': name } };
    const reader = {
      get: async () => ({ spec: { ports: [{ port: 443 }] } }) as never,
      list: async () => [{ metadata, ports: [{ port }], endpoints: [{ addresses }] }] as never,
    };
    const place = url ? { url } : { service: { namespace: 'default', name } };
    return client.post({ client: { ...place, caBundle: btoa(ca) }, body: {}, timeoutSeconds }, reader);
  };
  const untilClosed = () => until('all connections are closed', () => sockets.every(({ destroyed }) => destroyed));
  return { client, clock, port, post, faults, dialed, untilClosed };
}

const hangUp = (response: ServerResponse): unknown => response.destroy();

t.test('calls to a webhook share a connection until its endpoint changes', async (t) => {
  const { client, post, dialed, untilClosed } = await open(t);
  for (const address of ['a', 'a', 'a', 'b', 'b']) await post({ addresses: [address] });
  t.same(dialed, ['a', 'b']);
  await t.rejects(post({ addresses: [] }), { message: /no endpoints available/ });
  client.close();
  await untilClosed();
});

t.test('a verified connection is not used for another CA bundle or another name', async (t) => {
  const { post, port } = await open(t);
  await post();
  await t.rejects(post({ ca: stranger.ca }), { message: /certificate/ });
  await t.rejects(post({ name: 'other' }), { message: /altnames/ });
  await t.rejects(post({ url: `https://127.0.0.1:${port}` }), { message: /altnames/ });
});

t.test('a call is repeated once on a new connection if the webhook closes a reused one', async (t) => {
  const { post, faults, dialed } = await open(t);
  await Promise.all([post(), post()]);
  faults.push(hangUp);
  t.same(await post(), {});
  t.equal(dialed.length, 3);
  await post();
  faults.push(hangUp, hangUp);
  await t.rejects(post(), { message: /socket hang up/ });
});

t.test('a call is not repeated if a new connection fails, or if the response has begun', async (t) => {
  const { post, faults } = await open(t);
  faults.push(hangUp);
  await t.rejects(post(), { message: /socket hang up/ });
  await post();
  faults.push((response) => response.write('{', () => response.socket?.end()));
  await t.rejects(post(), { message: /aborted/ });
});

t.test('a timeout closes all idle connections to that endpoint', async (t) => {
  const { post, faults, dialed } = await open(t);
  await Promise.all([post(), post()]);
  faults.push(() => undefined);
  await t.rejects(post({ timeoutSeconds: 0.02 }), { message: /context deadline exceeded/ });
  await until('the webhook has got the request', () => faults.length === 0);
  await post();
  t.equal(dialed.length, 3);
});

t.test('a connection is closed after a minute, but not before its call has ended', async (t) => {
  const { clock, post, faults, dialed, untilClosed } = await open(t);
  faults.push((response) => clock.advance(60_000).then(() => response.end('{}')));
  t.same(await post(), {});
  await untilClosed();
  await post();
  t.equal(dialed.length, 2);
});
