/** Tests how a store member's config file in etcd's YAML format is converted to flags. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { brainOptionTable } from '@flotilla/brain';
import t from 'tap';
import { flagsOfConfigFile } from '../dist/components/control-plane/brain-config-file.js';

const read = (directory: string, text: string): readonly string[] => {
  const file = join(directory, 'etcd.conf.yml');
  writeFileSync(file, text);
  return flagsOfConfigFile(file, brainOptionTable);
};

t.test(
  'flagsOfConfigFile converts top-level and section keys to flags, and skips empty values and keys of older etcd releases',
  async (t) => {
    const flags = read(
      t.testdir(),
      `
name: m1
data-dir:
listen-client-urls: https://127.0.0.1:2379,https://127.0.0.2:2379
heartbeat-interval: 50
watch-progress-notify-interval: 5000000000
strict-reconfig-check: false
proxy: 'off'
cipher-suites: [TLS_A, TLS_B]
client-transport-security:
  cert-file: a.pem
  client-cert-auth: true
peer-transport-security:
  cert-file: b.pem
  allowed-cn: [m1, m2]
discovery-config:
  token: T
  client:
    endpoints: ['127.0.0.1:1']
    secure: { cacert: ca.pem }
`,
    );
    t.strictSame(flags, [
      '--name=m1',
      '--listen-client-urls=https://127.0.0.1:2379,https://127.0.0.2:2379',
      '--heartbeat-interval=50',
      '--watch-progress-notify-interval=5000000000ns',
      '--strict-reconfig-check=false',
      '--cipher-suites=TLS_A,TLS_B',
      '--cert-file=a.pem',
      '--client-cert-auth=true',
      '--peer-cert-file=b.pem',
      '--peer-cert-allowed-cn=m1,m2',
      '--discovery-token=T',
      '--discovery-endpoints=127.0.0.1:1',
      '--discovery-cacert=ca.pem',
    ]);
  },
);

t.test('flagsOfConfigFile reports all problems of an invalid config file in one error', async (t) => {
  const directory = t.testdir();
  const told = {
    code: 'CONFIG_INVALID',
    message: /unknown key nme\n.*unknown key client-transport-security.cert\n.*name is no/,
  };
  t.throws(() => read(directory, 'nme: m1\nclient-transport-security: { cert: a }\nname: { a: 1 }\n'), told);
  t.throws(() => read(directory, 'name: "m1'), { code: 'CONFIG_INVALID' });
  t.throws(() => read(directory, '- a'), { code: 'CONFIG_INVALID', message: /not a mapping/ });
  t.throws(() => flagsOfConfigFile(join(directory, 'none'), brainOptionTable), { code: 'CONFIG_UNREADABLE' });
});
