/**
 * Tests a member's TLS: which clients and peers are admitted, which protocols share a port, and certificate rotation
 * without a restart.
 */
import { readFileSync } from 'node:fs';
import { copyFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { type Store, type StoreOptionValues, storeSettings, startStore } from '@flotilla/store-server';
import { connectService, kvService, openChannel, rpcServerKinds, watchService } from '@flotilla/wire';
import { type PairFiles, createAuthority, writePair } from '@flotilla/wire/test/support/certificates';
import { type CertificateFiles, certificateFiles } from '@flotilla/wire/test/support/certificate-files';
import { type ClusterPlan, planCluster } from '../support/cluster.ts';
import {
  get,
  recordingLogger,
  pem,
  put,
  serialIn,
  readCertificateSerial,
  shake,
  startMembers,
  withHttpsPeers,
  withOptions,
} from '../support/tls-members.ts';
import { openWatch } from '../support/watch-client.ts';

interface Serving {
  readonly store: Store;
  /** The member's client endpoint, as `host:port`. */
  readonly target: string;
  readonly log: readonly string[];
}

async function startOne(t: Test, options: Partial<StoreOptionValues>): Promise<Serving> {
  const plan = await planCluster(1);
  // Register the cleanup before starting the member, which may fail to start. Teardowns run in reverse order, so the
  // member is closed first.
  t.teardown(() => plan.clean());
  const [member] = plan.members;
  const target = plan.endpoints[0] ?? '';
  const log: string[] = [];
  const urls = { 'listen-client-urls': [`https://${target}`], 'advertise-client-urls': [`https://${target}`] };
  const store = await startStore({
    settings: storeSettings({ ...member?.options, ...urls, ...options }),
    logger: recordingLogger(log),
  });
  t.teardown(() => store.close());
  await store.ready;
  return { store, target, log };
}

for (const kind of rpcServerKinds) {
  t.test(
    `${kind}: a TLS port serves both gRPC and HTTP/1.1, only to clients with a certificate from the trusted CA`,
    async (t) => {
      const files = await certificateFiles(t);
      const [server, client] = [await files.make('server'), await files.make('client')];
      const stranger = await (await createAuthority('another')).issue({ commonName: 'client' });
      const { target, log } = await startOne(t, {
        'cert-file': server.cert,
        'key-file': server.key,
        'trusted-ca-file': files.ca,
        'grpc-server': kind,
      });
      const { ca } = files.authority;
      t.equal(await put(target, { ca, ...pem(client) }), 'ok');
      t.match(await get(`https://${target}/health`, { ca, ...pem(client) }), /^200 {"health":"true"/);
      t.match(await get(`https://${target}/v3/kv/range`, { ca, ...pem(client) }), /^501/, 'the gateway answers too');
      const rejections = {
        'without a certificate': { ca },
        'with one of another CA': { ca, ...stranger },
        'that does not trust the member': { ca: (await createAuthority()).ca, ...pem(client) },
        'in clear text': undefined,
      };
      for (const [who, tls] of Object.entries(rejections))
        t.equal(await put(target, tls), 'RpcError', `a client ${who}`);
      await t.rejects(get(`https://${target}/health`, { ca }), { code: /CERTIFICATE_REQUIRED|ECONNRESET/ });
      t.ok(log.some((line) => line.includes('the client presented no certificate')));
      t.ok(log.some((line) => line.includes('is not trusted')));
    },
  );
}

t.test('a member without --trusted-ca-file does not require client certificates', async (t) => {
  const files = await certificateFiles(t);
  const server = await files.make('server');
  const { target } = await startOne(t, { 'cert-file': server.cert, 'key-file': server.key });
  t.equal(await put(target, { ca: files.authority.ca }), 'ok');
  t.match(await get(`https://${target}/version`, { ca: files.authority.ca }), /^200 /);
});

t.test('a client address listed as both http and https serves both plaintext and TLS, as in etcd', async (t) => {
  const files = await certificateFiles(t);
  const server = await files.make('server');
  const plan = await planCluster(1);
  const target = plan.endpoints[0] ?? '';
  await plan.clean();
  const { target: _, ...serving } = await startOne(t, {
    'cert-file': server.cert,
    'key-file': server.key,
    'listen-client-urls': [`https://${target}`, `http://${target}`],
  });
  t.ok(serving.store);
  const { ca } = files.authority;
  t.equal(await put(target, { ca }), 'ok');
  t.equal(await put(target), 'ok');
  t.match(await get(`https://${target}/health`, { ca }), /^200 /);
  t.match(await get(`http://${target}/health`), /^200 /);
});

t.test(
  '--client-cert-allowed-hostname admits only client certificates for the listed names or addresses',
  async (t) => {
    const files = await certificateFiles(t);
    const server = await files.make('server');
    const { target } = await startOne(t, {
      'cert-file': server.cert,
      'key-file': server.key,
      'trusted-ca-file': files.ca,
      'client-cert-allowed-hostname': ['ops.example', '192.0.2.1'],
    });
    const { ca } = files.authority;
    const ops = await files.make('ops', { hosts: ['ops.example'] });
    const address = await files.make('address', { hosts: ['192.0.2.1'] });
    const other = await files.make('other', { hosts: ['dev.example'] });
    t.equal(await put(target, { ca, ...pem(ops) }), 'ok');
    t.equal(await put(target, { ca, ...pem(address) }), 'ok');
    t.equal(await put(target, { ca, ...pem(other) }), 'RpcError');
  },
);

t.test(
  'a member with --client-crl-file rejects revoked client certificates, and keeps the last valid revocation list if the file becomes invalid',
  async (t) => {
    const files = await certificateFiles(t);
    const [server, gone] = [await files.make('server'), await files.make('gone')];
    const list = join(files.directory, 'list.crl');
    const flags = { 'cert-file': server.cert, 'key-file': server.key, 'client-crl-file': list };
    t.throws(
      () => storeSettings({ 'listen-client-urls': ['https://127.0.0.1:1'], ...flags }),
      /needs --trusted-ca-file/,
    );
    await writeFile(list, 'no list');
    await t.rejects(startOne(t, { ...flags, 'trusted-ca-file': files.ca }), {
      code: 'TLS_FILES',
      message: /list\.crl/,
    });
    const pemList = await files.authority.revoke([pem(gone).cert]);
    await writeFile(list, Buffer.from(pemList.replace(/-----.*-----/g, ''), 'base64'));
    const { target, log } = await startOne(t, { ...flags, 'trusted-ca-file': files.ca });
    const { ca } = files.authority;
    t.equal(await put(target, { ca, ...pem(gone) }), 'RpcError', 'DER is read too');
    t.ok(log.some((line) => /the certificate with the serial number [0-9A-F]+ is revoked/.test(line)));
    await writeFile(list, 'no list');
    t.equal(await put(target, { ca, ...pem(gone) }), 'RpcError');
    t.equal(await put(target, { ca, ...pem(server) }), 'ok');
    t.ok(log.some((line) => line.includes('keeping the previous ones')));
  },
);

t.test('a revoked client certificate is rejected on both the gRPC port and a separate HTTP port', async (t) => {
  const files = await certificateFiles(t);
  const [server, gone] = [await files.make('server'), await files.make('gone')];
  const list = join(files.directory, 'list.crl');
  await writeFile(list, await files.authority.revoke([pem(gone).cert]));
  const spare = await planCluster(1);
  t.teardown(() => spare.clean());
  const httpUrl = `https://${spare.endpoints[0]}`;
  const { target } = await startOne(t, {
    'cert-file': server.cert,
    'key-file': server.key,
    'trusted-ca-file': files.ca,
    'client-crl-file': list,
    'listen-client-http-urls': [httpUrl],
  });
  const { ca } = files.authority;
  t.equal(await put(target, { ca, ...pem(server) }), 'ok');
  t.match(await get(`${httpUrl}/version`, { ca, ...pem(server) }), /^200 /);
  t.equal(await put(target, { ca, ...pem(gone) }), 'RpcError');
  await t.rejects(get(`${httpUrl}/version`, { ca, ...pem(gone) }), { code: /ECONNRESET|EPIPE/ });
});

t.test('a member enforces --tls-min-version, --tls-max-version and --cipher-suites', async (t) => {
  const files = await certificateFiles(t);
  const server = await files.make('server');
  const pair = { 'cert-file': server.cert, 'key-file': server.key };
  const { ca } = files.authority;
  const newest = await startOne(t, { ...pair, 'tls-min-version': 'TLS1.3' });
  await t.rejects(shake(newest.target, { ca, maxVersion: 'TLSv1.2' }), /protocol version/, 'TLS 1.2 is too old');
  const suite = 'TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384';
  const chosen = await startOne(t, { ...pair, 'cipher-suites': [suite], 'tls-max-version': 'TLS1.2' });
  const socket = await shake(chosen.target, { ca });
  t.equal(socket.getCipher().standardName, suite);
  t.equal(socket.getProtocol(), 'TLSv1.2');
  socket.destroy();
});

t.test('a member refuses to start with a missing certificate, a mismatched key or an invalid CA file', async (t) => {
  const files = await certificateFiles(t);
  const [server, other] = [await files.make('server'), await files.make('other')];
  const start = (options: Partial<StoreOptionValues>): Promise<unknown> => startOne(t, options);
  await t.rejects(start({ 'cert-file': server.cert, 'key-file': other.key }), {
    code: 'TLS_FILES',
    message: /other\.key does not match the certificate in .*server\.crt/,
  });
  await t.rejects(start({ 'cert-file': '/nowhere', 'key-file': server.key }), { message: /\/nowhere.*no such file/ });
  await t.rejects(start({ 'cert-file': server.cert, 'key-file': server.key, 'trusted-ca-file': server.key }), {
    message: /the CA file contains no certificate/,
  });
});

t.test(
  'a member uses rotated certificate and CA files from the next handshake on, and keeps existing connections',
  async (t) => {
    const files = await certificateFiles(t);
    const server = await files.make('server');
    const { target, log } = await startOne(t, {
      'cert-file': server.cert,
      'key-file': server.key,
      'trusted-ca-file': files.ca,
    });
    const { ca } = files.authority;
    const client = pem(await files.make('client'));
    const first = serialIn(server.cert);
    t.equal(await readCertificateSerial(target, { ca, ...client }), first);
    const channel = openChannel({ target, tls: { ca, ...client } });
    t.teardown(() => channel.close());
    const watch = openWatch({ watch: connectService(channel, watchService) });
    watch.create({ key: Buffer.from('k') });
    await watch.next();

    const renewed = await files.make('renewed');
    await copyFile(renewed.key, server.key);
    t.equal(await readCertificateSerial(target, { ca, ...client }), first, 'half of a pair is no pair');
    t.equal(await readCertificateSerial(target, { ca, ...client }), first);
    t.equal(log.filter((line) => line.includes('keeping the previous ones')).length, 1, 'said once');
    await writeFile(server.cert, readFileSync(renewed.cert, 'utf8').slice(0, 100));
    t.equal(await readCertificateSerial(target, { ca, ...client }), first, 'half of a certificate is none');
    await copyFile(renewed.cert, server.cert);
    t.equal(await readCertificateSerial(target, { ca, ...client }), serialIn(renewed.cert));

    const next = await createAuthority('next');
    const [nextClient, nextServer] = [
      await next.issue({ commonName: 'client' }),
      await next.issue({ commonName: 's' }),
    ];
    t.equal(await put(target, { ca, ...nextClient }), 'RpcError', 'of a CA that is not known yet');
    await writeFile(`${files.ca}.new`, `${ca}\n${next.ca}\n`);
    await rename(`${files.ca}.new`, files.ca);
    t.equal(await put(target, { ca, ...nextClient }), 'ok');
    await writePair(files.directory, 'server', nextServer);
    t.equal(await put(target, { ca: next.ca, ...nextClient }), 'ok');
    t.equal(await put(target, { ca, ...client }), 'RpcError', 'which trusts the CA before alone');

    const kv = connectService(channel, kvService);
    await kv.Put({ key: Buffer.from('k'), value: Buffer.from('v') });
    const [event] = await watch.next();
    t.equal(Buffer.from(event?.events[0]?.kv?.value ?? []).toString(), 'v', 'a stream from before goes on');
    watch.close();
  },
);

/** Returns a copy of the plan in which the members use mutual TLS with each other. */
function withPeerTls(plan: ClusterPlan, files: CertificateFiles, pairs: readonly PairFiles[]): ClusterPlan {
  return withOptions(withHttpsPeers(plan), (i) => ({
    'peer-cert-file': pairs[i]?.cert ?? '',
    'peer-key-file': pairs[i]?.key ?? '',
    'peer-trusted-ca-file': files.ca,
    'peer-client-cert-auth': true,
  }));
}

t.test(
  "a member's peer port requires a certificate from the peer CA that names the caller's IP, and the cluster keeps working when that CA is rotated",
  async (t) => {
    const files = await certificateFiles(t);
    const own = await files.make('m1');
    const pairs = [own, await files.make('m2'), await files.make('m3')];
    const plan = withPeerTls(await planCluster(3), files, pairs);
    const { servers, logs } = await startMembers(t, plan);
    await Promise.all(servers.map((store) => store.ready));
    for (const target of plan.endpoints) t.equal(await put(target), 'ok');
    const peerTarget = new URL(servers[0]?.peerUrls[0] ?? '').host;
    const { ca } = files.authority;
    const stranger = await (await createAuthority()).issue({ commonName: 'm1' });
    t.match(await get(`https://${peerTarget}/version`, { ca, ...pem(own) }), /^200/);
    await t.rejects(
      get(`https://${peerTarget}/version`, { ca }),
      { code: /CERTIFICATE_REQUIRED|ECONNRESET/ },
      'without a certificate',
    );
    await t.rejects(
      get(`https://${peerTarget}/version`, { ca, ...stranger }),
      { code: 'ECONNRESET' },
      'with one of another CA',
    );
    await t.rejects(get(`http://${peerTarget}/version`), { code: 'ECONNRESET' }, 'in clear text');
    const elsewhere = pem(await files.make('elsewhere', { hosts: ['192.0.2.7'] }));
    await t.rejects(
      get(`https://${peerTarget}/version`, { ca, ...elsewhere }),
      { code: 'ECONNRESET' },
      'from an address that it does not name',
    );
    t.ok(logs[0]?.some((line) => line.includes('but came from 127.0.0.1')));

    // Rotate the members' certificates to a new CA one at a time, without restarting any member.
    const next = await createAuthority('next');
    await writeFile(files.ca, `${ca}\n${next.ca}\n`);
    for (const [i, pair] of pairs.entries()) {
      const name = `m${i + 1}`;
      await writePair(files.directory, name, await next.issue({ commonName: name }));
      const target = new URL(servers[i]?.peerUrls[0] ?? '').host;
      t.equal(await readCertificateSerial(target, { ca: next.ca, ...pem(pair) }), serialIn(pair.cert));
    }
    await writeFile(files.ca, next.ca);
    for (const target of plan.endpoints) t.equal(await put(target), 'ok', 'streams from before go on');
    // A restarted member must be able to connect, and accept connections, with the rotated certificates.
    await servers[2]?.close();
    const back = await startStore({ settings: storeSettings(plan.members[2]?.options ?? {}) });
    servers[2] = back;
    await back.ready;
    t.equal(await put(plan.endpoints[2] ?? ''), 'ok');
  },
);

t.test('members reject a peer whose certificate is listed in --peer-crl-file', async (t) => {
  const files = await certificateFiles(t);
  const pairs = [await files.make('m1'), await files.make('m2'), await files.make('gone')];
  const list = join(files.directory, 'peers.crl');
  await writeFile(list, await files.authority.revoke(pairs.slice(2).map((pair) => pem(pair).cert)));
  const plan = withPeerTls(await planCluster(3), files, pairs);
  const { servers, logs } = await startMembers(t, plan, (i) => (i === 2 ? {} : { 'peer-crl-file': list }));
  await Promise.all(servers.slice(0, 2).map((store) => store.ready));
  const rejected = (lines: readonly string[] = []): boolean =>
    lines.some((line) => line.includes('rejected connection on peer endpoint') && line.includes('is revoked'));
  await until(() => rejected(logs[0]) && rejected(logs[1]));
  t.equal(await put(plan.endpoints[0] ?? ''), 'ok');
});

t.test('members neither accept nor dial a peer whose common name is not in --peer-cert-allowed-cn', async (t) => {
  const files = await certificateFiles(t);
  const pairs = [await files.make('m1'), await files.make('m2'), await files.make('intruder')];
  const plan = withPeerTls(await planCluster(3), files, pairs);
  const { servers, logs } = await startMembers(t, plan, (i) =>
    i === 2 ? {} : { 'peer-cert-allowed-cn': ['m1', 'm2'] },
  );
  await Promise.all(servers.slice(0, 2).map((store) => store.ready));
  const rejected = (lines: readonly string[] = []): boolean =>
    lines.some(
      (line) =>
        line.includes('rejected connection on peer endpoint') && line.includes('common name is not one of m1, m2'),
    );
  const notCalled = (lines: readonly string[] = []): boolean =>
    lines.some(
      (line) => line.includes('failed to connect to a peer') && line.includes('common name is not one of m1, m2'),
    );
  await until(() => rejected(logs[0]) && rejected(logs[1]) && notCalled(logs[0]) && notCalled(logs[1]));
  t.equal(await put(plan.endpoints[0] ?? ''), 'ok');
});

t.test('a cluster forms when members dial each other with a separate --peer-client-cert-file', async (t) => {
  const files = await certificateFiles(t);
  const pairs = [await files.make('m1'), await files.make('m2'), await files.make('m3')];
  const caller = await files.make('caller');
  const plan = withPeerTls(await planCluster(3), files, pairs);
  const { servers } = await startMembers(t, plan, () => ({
    'peer-client-cert-file': caller.cert,
    'peer-client-key-file': caller.key,
    'peer-cert-allowed-cn': ['m1', 'm2', 'm3', 'caller'],
  }));
  await Promise.all(servers.map((store) => store.ready));
  for (const target of plan.endpoints) t.equal(await put(target), 'ok');
});
