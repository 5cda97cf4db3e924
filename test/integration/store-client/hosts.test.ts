/** Tests `flotilla/store` in the programs that host it: tests that stall or fake their timers, and long-running services. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { certificateFiles } from '@flotilla/wire/test/support/certificate-files';
import { connect, startStore } from 'flotilla/store';
import t from 'tap';
import { root } from '../../support/readme.ts';

t.test('a test that blocks its thread causes no election', async (t) => {
  const store = await startStore({ members: 3 });
  const client = await connect({ endpoints: store.endpoints });
  t.teardown(() => client.close().then(() => store.close()));
  const term = async () => (await client.etcd.kv.range({ key: 'key' })).header.raftTerm;
  const before = await term();
  for (let round = 0; round < 3; round++) {
    const underWay = client.put('key', 'value');
    await new Promise(setImmediate);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1500);
    await underWay;
  }
  t.equal(await term(), before);
});

t.test('fake timers stop neither the store nor its client', async (t) => {
  const program = `
    import { rejects } from 'node:assert';
    import { mock } from 'node:test';
    import { connect, startStore } from 'flotilla/store';
    mock.timers.enable();
    globalThis.performance = { now: () => 0 };
    globalThis.setImmediate = () => console.log('used a fake');
    const store = await startStore({ members: 3 });
    const client = await connect({ endpoints: store.endpoints });
    const view = await client.view();
    await client.put('short', '', { ttlSeconds: 1 });
    const leader = await store.leader();
    await leader.kill();
    await rejects(connect({ endpoints: [leader.clientUrl], timeoutMs: 1000 }));
    await client.withLock('lock', () => undefined);
    for await (const keys of view) if (!keys.has('short')) break;
    await client.close();
    await store.close();
    console.log('done');`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], { cwd: root });
  t.equal(stdout, 'done\n');
});

t.test('a new connection uses the renewed certificates, or the last usable ones', async (t) => {
  const files = await certificateFiles(t);
  const server = await files.make('store', { hosts: ['127.0.0.1'] });
  const flags = {
    'cert-file': server.cert,
    'key-file': server.key,
    'trusted-ca-file': files.ca,
    'client-cert-auth': true,
  };
  const store = await startStore({ flags });
  t.teardown(() => store.close());
  const usable = { ca: files.authority.ca, cert: readFileSync(server.cert), key: readFileSync(server.key) };
  let tls: { ca: string; cert?: Buffer; key?: Buffer } = usable;
  const client = await connect({ endpoints: store.endpoints, tls: () => tls, timeoutMs: 3000 });
  t.teardown(() => client.close());
  const reconnect = async (next: typeof tls) => {
    tls = next;
    await store.members[0]?.kill();
    await store.members[0]?.restart();
    await client.get('key');
  };
  await t.resolves(reconnect({ ...usable, key: readFileSync((await files.make('other', { hosts: [] })).key) }));
  await t.rejects(
    reconnect({ ca: usable.ca }),
    { code: 'ETCD_UNAVAILABLE' },
    'the store refuses the connection without a certificate',
  );
  await t.resolves(reconnect(usable));
});
