/** Tests how the kubelet finds its CNI configuration and runs CNI plugins, using shell scripts as plugins. */
import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { silentLogger } from '@flotilla/base';
import {
  createDirectory,
  createFiles,
  createRecordingLogger,
  describeFailure,
} from '@flotilla/base/test/support/bench';
import { cniConfigFile, openCni } from '@flotilla/network';

void t.test('a CNI plugin type cannot refer to a program outside the plugin directories', async (t) => {
  const root = createDirectory(t);
  mkdirSync(join(root, 'bin'));
  const plugin = `#!/bin/sh\ncat >"$0.ran"\necho '{"ips": [{"address": "10.0.0.2/24"}]}'\n`;
  for (const path of ['bin/inside', 'outside']) writeFileSync(join(root, path), plugin, { mode: 0o755 });
  const places = { configDirectory: root, pluginDirectories: [join(root, 'bin')], directory: join(root, 'results') };
  const cni = await openCni({ ...places, logger: silentLogger });
  const addWith = (type: string) => {
    writeFileSync(join(root, 'network.conf'), JSON.stringify({ cniVersion: '1.0.0', name: 'test', type }));
    return cni.add({
      id: 'pod',
      metadata: { name: 'pod', namespace: 'default', uid: '1', attempt: 0 },
      namespacePath: root,
    });
  };
  t.same(await addWith('inside'), ['10.0.0.2']);
  await t.rejects(addWith('../outside'), { code: 'NETWORK_SETUP_FAILED', message: /must be a file name/ });
  t.notOk(existsSync(join(root, 'outside.ran')));
});

t.test(
  "cniConfigFile picks the first configuration in lexical order, unless that is the kubelet's own file",
  async (t) => {
    const cases: readonly (readonly [readonly string[], string | undefined])[] = [
      [['30-c.json', '05-b.conflist', '10-flotilla.conflist'], '05-b.conflist'],
      [['87-podman.conflist', '10-flotilla.conflist'], undefined],
      [['05-a.conf.bak', '30-c.json'], '30-c.json'],
      [['10-flotilla.conflist', 'README', 'aconf'], undefined],
    ];
    for (const [names, expected] of cases) {
      const directory = createDirectory(t, Object.fromEntries(names.map((name) => [name, ''])));
      t.equal(cniConfigFile(directory), expected && join(directory, expected));
    }
    t.equal(cniConfigFile(join(createDirectory(t), 'absent')), undefined);
  },
);

/**
 * A fake CNI plugin that records its calls, and responds with the content of the file `NAME.result`. It fails while the
 * file `NAME.COMMAND-fails` exists.
 */
const recordingPlugin = `#!/bin/sh
echo "\${0##*/} $CNI_COMMAND $CNI_CONTAINERID $CNI_NETNS $CNI_IFNAME $CNI_PATH $CNI_ARGS $(cat)" >> "\${0%/*}/calls"
[ ! -e "$0.$CNI_COMMAND-fails" ] || { printf '{\\n  "msg": "no IPs left"\\n}\\n'; echo in the range >&2; exit 1; }
cat "$0.result"`;

const ips = (...addresses: readonly string[]) => ({ ips: addresses.map((address) => ({ address })) });
const chain = { cniVersion: '1.0.0', name: 'net', plugins: [{ type: 'first', mtu: 1400 }, { type: 'second' }] };
const results = { first: ips('10.0.0.2/24'), second: ips('fd00::2/64', '10.0.0.2/24', '10.0.0.3/24') };

async function openBench(t: Test) {
  const root = createDirectory(t, {
    'config/net.conflist': JSON.stringify(chain),
    'bin/first.result': JSON.stringify(results.first),
    'bin/second.result': JSON.stringify(results.second),
    'bin/calls': '',
    namespace: '',
  });
  for (const name of ['first', 'second']) writeFileSync(join(root, 'bin', name), recordingPlugin, { mode: 0o755 });
  const [logger, directory] = [createRecordingLogger(), join(root, 'state/results')];
  const pluginDirectories = [join(root, 'empty'), join(root, 'bin')];
  const open = () => openCni({ configDirectory: join(root, 'config'), pluginDirectories, directory, logger });
  const metadata = { name: 'web', namespace: 'shop', uid: 'u1', attempt: 0 };
  const takeCalls = (): readonly string[][] => {
    const lines = readFileSync(join(root, 'bin/calls'), 'utf8').replaceAll(root, '').split('\n').slice(0, -1);
    createFiles(root, { 'bin/calls': '' });
    return lines.map((line) => line.split(' '));
  };
  const pod = { id: 's1', metadata, namespacePath: join(root, 'namespace') };
  return { root, directory, logger, open, cni: await open(), pod, takeCalls };
}

const summarize = (calls: readonly string[][]) => calls.map((call) => call.slice(0, 4).join(' ').trim());

t.test(
  'a CNI plugin chain runs ADD in order and DEL in reverse order, as the CNI specification requires',
  async (t) => {
    const { root, directory, open, cni, pod, takeCalls } = await openBench(t);
    t.equal(statSync(directory).mode & 0o777, 0o700);
    t.strictSame(await cni.add(pod), ['10.0.0.2', 'fd00::2'], 'the pod has one address of each family, IPv4 first');
    // Simulate a restarted kubelet whose configuration file is gone. It must run DEL with the configuration cached at
    // ADD.
    rmSync(join(root, 'config/net.conflist'));
    const next = await open();
    await next.remove('s1');
    await next.remove('s1');
    const args = 'IgnoreUnknown=1;K8S_POD_NAMESPACE=shop;K8S_POD_NAME=web;K8S_POD_UID=u1;K8S_POD_INFRA_CONTAINER_ID=s1';
    const common = ['s1', '/namespace', 'eth0', '/empty:/bin', args];
    const network = { name: 'net', cniVersion: '1.0.0' };
    t.strictSame(
      takeCalls().map((call) => [...call.slice(0, -1), JSON.parse(call.at(-1) ?? '') as unknown]),
      [
        ['first', 'ADD', ...common, { ...network, type: 'first', mtu: 1400 }],
        ['second', 'ADD', ...common, { ...network, type: 'second', prevResult: results.first }],
        ['second', 'DEL', ...common, { ...network, type: 'second', prevResult: results.second }],
        ['first', 'DEL', ...common, { ...network, type: 'first', mtu: 1400, prevResult: results.second }],
      ],
    );
    t.strictSame(readdirSync(directory), []);
  },
);

t.test(
  "a CNI chain that fails or assigns no IP is rolled back, and the error contains the plugin's output",
  async (t) => {
    const { root, directory, cni, pod, takeCalls } = await openBench(t);
    const rolledBack = ['first ADD', 'second ADD', 'second DEL', 'first DEL'].map((call) => `${call} s1 /namespace`);
    for (const result of ['null', '{}', '{"ips":[null]}']) {
      createFiles(root, { 'bin/second.result': result });
      t.equal(await describeFailure(cni.add(pod)), 'NETWORK_SETUP_FAILED: the CNI plugins assigned no IP to the pod');
      t.strictSame(summarize(takeCalls()), rolledBack);
    }
    createFiles(root, { 'bin/second.ADD-fails': '' });
    const message = `NETWORK_SETUP_FAILED: ${root}/bin/second: { "msg": "no IPs left" } in the range`;
    t.equal(await describeFailure(cni.add(pod)), message);
    t.strictSame([summarize(takeCalls()), readdirSync(directory)], [rolledBack, []]);
  },
);

t.test(
  'if a CNI plugin fails silently, is killed or is not executable, the network setup error names the plugin',
  async (t) => {
    const { root, cni, pod } = await openBench(t);
    const program = join(root, 'bin/first');
    for (const [script, mode, reason] of [
      ['exit 7', 0o755, 'exit code 7'],
      ['kill -9 $$', 0o755, 'killed'],
      ['', 0o644, `spawn ${program} EACCES`],
    ] as const) {
      rmSync(program);
      writeFileSync(program, `#!/bin/sh\n${script}\n`, { mode });
      t.equal(await describeFailure(cni.add(pod)), `NETWORK_SETUP_FAILED: ${program}: ${reason}`);
    }
  },
);

t.test('no CNI plugin runs if the configuration is invalid or a plugin is missing', async (t) => {
  const { root, cni, pod, takeCalls } = await openBench(t);
  const invalid = `${root}/config/net.conflist is not a valid CNI configuration`;
  const cases = {
    '[]': `${invalid}: it is not a JSON object`,
    '{"plugins":[{"type":"first"},{"type":1}]}': `${invalid}: each plugin needs a "type"`,
    '{"plugins":[null]}': `${invalid}: each plugin needs a "type"`,
    '{"plugins":[{"type":"first"},{"type":"third"}]}': `the CNI plugin "third" is not in ${root}/empty, ${root}/bin`,
  };
  for (const [config, message] of Object.entries(cases)) {
    createFiles(root, { 'config/net.conflist': config });
    t.equal(await describeFailure(cni.add(pod)), `NETWORK_SETUP_FAILED: ${message}`);
  }
  rmSync(join(root, 'config/net.conflist'));
  await t.rejects(cni.add(pod), { message: `there is no CNI configuration in ${root}/config` });
  t.strictSame(takeCalls(), []);
});

t.test(
  'openCni releases the IPs of pods whose network namespace is gone, and retries a failed release at the next start',
  async (t) => {
    const { root, directory, logger, open, cni, pod, takeCalls } = await openBench(t);
    await cni.add(pod);
    await cni.add({ ...pod, id: 'living', namespacePath: root });
    rmSync(pod.namespacePath);
    createFiles(root, { 'bin/second.DEL-fails': '', 'state/results/damaged': '{}', 'state/results/null': 'null' });
    await open();
    const reason = `${root}/bin/second: { "msg": "no IPs left" } in the range`;
    t.strictSame(logger.take(), [['warn', 'failed to release the IP of a terminated pod', { sandbox: 's1', reason }]]);
    rmSync(join(root, 'bin/second.DEL-fails'));
    takeCalls();
    await open();
    t.strictSame(summarize(takeCalls()), ['second DEL s1', 'first DEL s1'], 'the plugins get no namespace');
    t.strictSame(
      ['s1', 'living'].map((id) => existsSync(join(directory, id))),
      [false, true],
    );
  },
);
