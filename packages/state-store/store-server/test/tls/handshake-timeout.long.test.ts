/** Tests the TLS handshake timeout. It is a long test because it waits for the member's real limit of ten seconds. */
import { once } from 'node:events';
import { connect } from 'node:net';
import t from 'tap';
import { storeSettings, startStore } from '@flotilla/store-server';
import { certificateFiles } from '@flotilla/wire/test/support/certificate-files';
import { planCluster } from '../support/cluster.ts';
import { put } from '../support/tls-members.ts';

void t.test('a member disconnects a client that never finishes its TLS handshake', async (t) => {
  const files = await certificateFiles(t);
  const { cert, key } = await files.make('server');
  const plan = await planCluster(1);
  t.teardown(() => plan.clean());
  const target = plan.endpoints[0] ?? '';
  const urls = { 'listen-client-urls': [`https://${target}`], 'advertise-client-urls': [`https://${target}`] };
  const settings = storeSettings({ ...plan.members[0]?.options, ...urls, 'cert-file': cert, 'key-file': key });
  const store = await startStore({ settings });
  t.teardown(() => store.close());
  await store.ready;

  const startOfClientHello = Buffer.from([0x16, 3, 1, 2, 0, 1]);
  const startedMs = performance.now();
  const closings = [Buffer.alloc(0), startOfClientHello].map((bytes) => {
    const socket = connect(Number(target.split(':')[1]), '127.0.0.1').resume();
    socket.write(bytes);
    return once(socket, 'close');
  });
  const firstClosedMs = Promise.race(closings).then(() => performance.now());
  await t.resolves(Promise.all(closings));
  t.ok((await firstClosedMs) - startedMs > 9_000, 'but not before ten seconds have passed');
  t.equal(await put(target, { ca: files.authority.ca }), 'ok');
});
