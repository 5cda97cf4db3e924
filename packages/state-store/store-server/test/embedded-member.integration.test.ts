/** Tests `startMember`, with which each process of an application runs one member in a worker thread. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { timeoutSignal } from '@flotilla/base';
import { makeRamDirectory } from '@flotilla/base/test/support/ram-disk';
import { until } from '@flotilla/base/test/support/until';
import { type StartMemberOptions, startMember, startStore } from '@flotilla/store-server/embedded';
import { createAuthority, writePair } from '@flotilla/wire/test/support/certificates';
import { reservePorts } from '@flotilla/wire/test/support/reserve-ports';
import t, { type Test } from 'tap';
import { get, pem, put } from './support/tls-members.ts';

const application = fileURLToPath(new URL('./support/application-process.js', import.meta.url));
const authority = await createAuthority();

async function planStore(t: Test) {
  const root = makeRamDirectory('flotilla-member-');
  t.teardown(() => rmSync(root, { recursive: true }));
  const [a = '', b = '', c = ''] = (await reservePorts(3)).map((port) => `https://127.0.0.1:${port}`);
  const caCert = join(root, 'ca.crt');
  writeFileSync(caCert, authority.ca);
  const tls = { caCert, ...(await writePair(root, 'peer', await authority.issue({ commonName: 'peer' }))) };
  const options = (name: string, more: Partial<StartMemberOptions> = {}): StartMemberOptions => ({
    name,
    dataDir: join(root, name),
    peers: { a, b, c },
    clientUrl: 'http://127.0.0.1:0',
    peerTls: { ...tls, commonNames: ['peer'] },
    logLevel: 'silent',
    ...more,
  });
  const start = async (name: string, more?: Partial<StartMemberOptions>) => {
    const member = await startMember(options(name, more));
    t.teardown(() => member.close());
    return member;
  };
  const startProcess = async (name: string) => {
    const child = spawn(process.execPath, [application, JSON.stringify(options(name))], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    const exited = once(child, 'exit');
    t.teardown(async () => void (child.kill('SIGKILL') && (await exited)));
    const output: unknown = await Promise.race([once(child.stdout, 'data'), exited]);
    return { child, exited, clientUrl: String(output) };
  };
  return { root, urls: { a, b, c }, tls, options, start, startProcess };
}

/** Writes a key from another process, and blocks this thread until the write is acknowledged. */
function putBlocking(clientUrl: string): void {
  const script = `fetch('${clientUrl}/v3/kv/put', { method: 'POST', body: '{"key":"YQ=="}' }).then((r) => process.exit(r.ok ? 0 : 1))`;
  execFileSync(process.execPath, ['--eval', script], { timeout: 120_000 });
}

t.test(
  'a store grows from one process to three over TLS, and survives a blocked and a killed application',
  async (t) => {
    const { root, urls, start, startProcess } = await planStore(t);
    const a = await start('a', { peers: { a: urls.a }, bootstrap: true });
    const joining = Promise.all([startProcess('b'), startProcess('c')]);
    for (const url of [urls.b, urls.b, urls.c]) await a.addMember(url);
    const [b, c] = await joining;
    const voters = async () =>
      (await a.status()).members.flatMap(({ name, isLearner }) => (isLearner ? [] : name)).join();
    await until(voters, { equals: 'a,b,c' });

    c.child.kill('SIGKILL');
    await c.exited;
    await until(async () => ['a', 'b'].includes((await a.status()).leader ?? ''));
    t.doesNotThrow(() => putBlocking(b.clientUrl), 'the quorum includes the member of this blocked process');

    renameSync(join(root, 'c'), join(root, 'c.lost'));
    await t.rejects(start('c', { bootstrap: true }), { message: /has lost its data/, code: 'DATA_LOST' });
    renameSync(join(root, 'c'), join(root, 'c.refused'));
    await a.removeMember(urls.c);
    await a.addMember(urls.c);
    t.equal((await (await start('c')).status()).revision, 2, 'the replacement has the data');

    b.child.stdin.end();
    t.strictSame(await b.exited, [0, null], 'a process exits by itself once its member is closed');
  },
);

t.test('startMember founds a store only on request, reopens it, and never replaces lost data', async (t) => {
  const { root, urls, tls, start } = await planStore(t);
  const alone = { peers: { a: urls.a }, clientUrl: 'https://127.0.0.1:0', clientTls: tls };
  await t.rejects(start('a', alone), { code: 'NOT_FOUNDED' });
  const first = await start('a', { ...alone, bootstrap: true });
  await first.addMember(urls.b);
  const [{ host }, { ca }] = [new URL(first.clientUrl), authority];
  t.equal(await put(host, { ca, ...pem(tls) }), 'ok', 'a member that never starts does not cost the quorum');
  t.equal(await put(host, { ca }), 'RpcError');
  t.match(await get(`${urls.a}/version`, { ca, ...pem(tls) }), /^200/);
  await t.rejects(get(`${urls.a}/version`, { ca, ...(await authority.issue({ commonName: 'client' })) }), {
    code: 'ECONNRESET',
  });
  await t.rejects(first.addMember('b'), { code: 'MEMBERSHIP_CHANGE_FAILED' });
  for (const url of [urls.a, urls.c]) await t.rejects(first.removeMember(url), { message: /no other member has/ });
  await first.close();
  await first.stopped;
  await t.rejects(first.status(), { code: 'MEMBER_STOPPED' });

  const second = await start('a');
  t.hasStrict(await second.status(), { leader: 'a', revision: 2 });
  await second.close();
  await t.rejects(startStore({ dataDir: join(root, 'a') }), { code: 'DATA_FOREIGN' });
  rmSync(join(root, 'a', 'data'), { recursive: true });
  await t.rejects(start('a', { ...alone, bootstrap: true }), { code: 'DATA_LOST', message: /removeMember/ });
});

t.test('startMember rejects bad options and a foreign directory, and its wait can be aborted', async (t) => {
  const { root, urls, tls, start } = await planStore(t);
  for (const [more, message] of [
    [{ name: undefined, tls }, /tls: there is no such option.*\nname: a string/],
    [
      { peerTls: { ...tls, crl: '' }, clientTls: { ...tls, commonNames: [] } },
      /peerTls.crl: there is no[^]*clientTls.commonNames: there is no/,
    ],
    [{ peers: { b: urls.b, c: urls.b } }, /is not listed[^]*listed twice/],
    [{ peers: { a: 'https://127.0.0.1:0' } }, /fixed port/],
    [{ peers: { a: 'http://192.0.2.1:1' }, peerTls: undefined }, /plaintext/],
    [{ bootstrap: 'false' }, /true or false/],
    [{ clientTls: { ...tls, ...pem(tls) } }, /paths of files[^]*needs an https URL/],
    [{ flags: { 'peer-client-cert-auth': false } }, /is set by startMember/],
  ] as const)
    await t.rejects(start('a', more as never), { code: 'INVALID_OPTIONS', message });
  const dataDir = join(root, 'other');
  await (await startStore({ dataDir })).close();
  const names = readdirSync(dataDir);
  await t.rejects(start('a', { dataDir, bootstrap: true }), { code: 'DATA_FOREIGN' });
  t.strictSame(readdirSync(dataDir), names);
  for (const bootstrap of [false, true])
    await t.rejects(start('a', { bootstrap, signal: timeoutSignal(100) }), { code: 'ABORTED' });
});
