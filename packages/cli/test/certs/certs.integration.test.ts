/** Tests `flotilla certs`: which certificates it generates, which existing files it keeps, and what it prints. */
import { X509Certificate } from 'node:crypto';
import { chownSync, mkdtempSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import { type CertsCommandOptions, runCerts } from '../../dist/certs/certs.js';

function setting(t: { teardown(end: () => void): void }) {
  const root = mkdtempSync(join(tmpdir(), 'flotilla-certs-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  const directory = join(root, 'certs');
  return {
    directory,
    make: (options: Partial<CertsCommandOptions> = {}) =>
      runCerts({ members: [], clients: [], days: '30', force: false, nowMs: Date.now(), directory, ...options }),
    read: (name: string) => new X509Certificate(readFileSync(join(directory, name))),
    names: () => readdirSync(directory).filter((name) => name.endsWith('.crt')),
  };
}

void t.test(
  'flotilla certs generates a CA, server and peer certificates for each store member, and a certificate for each client',
  async (t) => {
    const { directory, make, read, names } = setting(t);
    const said = await make({ members: ['a=10.0.0.1,a.example', 'b'], clients: ['alice', 'root'] });
    t.same(names(), [
      'a-peer.crt',
      'a-server.crt',
      'alice-client.crt',
      'b-peer.crt',
      'b-server.crt',
      'ca.crt',
      'root-client.crt',
    ]);
    const ca = read('ca.crt');
    for (const name of names()) {
      t.ok(read(name).verify(ca.publicKey), name);
      t.equal(statSync(join(directory, name.replace('.crt', '.key'))).mode & 0o777, 0o600, name);
      t.match(said, name);
    }
    const server = read('a-server.crt');
    t.equal(server.subject, 'CN=a');
    t.ok(server.checkIP('10.0.0.1') !== undefined && server.checkHost('a.example') !== undefined);
    t.equal(read('b-server.crt').checkIP('127.0.0.1'), '127.0.0.1');
    t.equal(read('a-peer.crt').subject, 'CN=flotilla-member');
    t.equal(read('alice-client.crt').subject, 'CN=alice');
    const days = (Date.parse(server.validTo) - Date.now()) / 86_400_000;
    t.ok(days > 29 && days <= 30, `${days} days`);
    t.match(said, /--cert-file=\S+a-server\.crt --key-file=\S+a-server\.key/);
  },
);

void t.test('certs replaces existing certificates only with --force, and never replaces the CA', async (t) => {
  const { make, read, names } = setting(t);
  await make();
  t.same(names(), ['ca.crt', 'default-peer.crt', 'default-server.crt', 'root-client.crt']);
  const [ca, server] = [read('ca.crt').serialNumber, read('default-server.crt').serialNumber];
  await t.rejects(make(), { code: 'CERTS_EXIST', message: /default-server\.crt.*--force reissues them/ });
  t.equal(read('default-server.crt').serialNumber, server);
  await make({ members: ['c'] });
  await make({ clients: ['bob'] });
  t.ok(
    ['bob-client.crt', 'c-peer.crt', 'c-server.crt'].every((name) => names().includes(name)),
    'added',
  );
  await make({ force: true });
  t.not(read('default-server.crt').serialNumber, server, 'renewed');
  t.equal(read('ca.crt').serialNumber, ca);
});

void t.test(
  'certs writes nothing if the existing CA expires too soon, or if its key is wrong or missing',
  async (t) => {
    const { directory, make, names } = setting(t);
    await make({ members: ['a'] });
    const before = names();
    await t.rejects(make({ members: ['b'], days: '3000' }), {
      code: 'CA_UNUSABLE',
      message: /before the certificates that it would sign/,
    });
    writeFileSync(join(directory, 'ca.key'), readFileSync(join(directory, 'a-peer.key')));
    await t.rejects(make({ members: ['b'] }), {
      code: 'CA_UNUSABLE',
      message: /is not for the key in .*: move it away/,
    });
    rmSync(join(directory, 'ca.key'));
    await t.rejects(make({ members: ['b'] }), { code: 'CA_UNUSABLE', message: /is missing: put it back/ });
    t.same(names(), before);
  },
);

void t.test('certs refuses to use a CA key that belongs to another user', needs('other users'), async (t) => {
  const { directory, make } = setting(t);
  await make({ members: ['a'] });
  chownSync(join(directory, 'ca.key'), 65_534, 65_534);
  await t.rejects(make({ members: ['b'] }), { code: 'CA_UNUSABLE', message: /belongs to user 65534: move it away/ });
});

void t.test('certs reports all invalid arguments in one error', async (t) => {
  const { make } = setting(t);
  const asked = make({ members: ['x y', 'a=?', 'a'], clients: ['flotilla-member'], days: 'soon' });
  await t.rejects(asked, {
    code: 'INVALID_OPTIONS',
    message:
      /"\?" of member a is neither[^]*"x y" is not a valid name[^]*flotilla-member[^]*named twice[^]*--days: "soon"/,
  });
});

void t.test(
  'certs prints the generated files, and the flags that store members and clients need to use them',
  async (t) => {
    const { directory, make, names } = setting(t);
    const lines = async (options: Partial<CertsCommandOptions>) =>
      (await make(options)).replaceAll(`${directory}/`, '').split('\n');
    t.match(await lines({ days: '3650' }), [
      /^Generated certificates that are valid for 3650 days\./,
      /^$/,
      /^ {2}ca\.crt {14}the CA, new: /,
      /^ {2}ca\.key +the CA's key/,
      /default-server\.crt {2}member default, for its clients$/,
      /default-peer\.crt +member default, for the other/,
      /root-client\.crt +client root$/,
      /^$/,
      /^Flags of member default/,
      /^$/,
      '--cert-file=default-server.crt --key-file=default-server.key',
      '--trusted-ca-file=ca.crt --client-cert-auth',
      '--peer-cert-file=default-peer.crt --peer-key-file=default-peer.key',
      '--peer-trusted-ca-file=ca.crt',
      /--peer-cert-allowed-cn=\w/,
      /^$/,
      'A client:',
      /^$/,
      '--cacert=ca.crt',
      '--cert=root-client.crt --key=root-client.key endpoint health',
    ]);
    const added = await lines({ members: ['b= *.Example.com ,::1,x'], days: '1' });
    t.match(added.join('\n'), /the CA, reused[^]*allowed-cn=\S+\n$/);
    await make({ clients: ['alice', 'alice'] });
    t.equal(names().length, 7);
    for (const host of ['a_b', '-a', 'a-', 'a*.b'])
      await t.rejects(make({ members: [`c=${host}`] }), {
        code: 'INVALID_OPTIONS',
        message: `"${host}" of member c is neither`,
      });
    for (const days of ['0', '3651', '1.5']) await t.rejects(make({ days }), { message: `--days: "${days}" is not` });
  },
);
