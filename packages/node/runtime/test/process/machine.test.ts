/**
 * Tests how the process runtime prepares a container before it starts a process: addresses, directories, environment
 * variables, users and records.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, readlinkSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t, { type Test } from 'tap';
import type { ContainerConfig } from '@flotilla/cri';
import { openMemoryDirectory, userName } from '@flotilla/linux';
import { openAddressPool, parseCidr } from '../../dist/process/address-pool.js';
import { prepareRoot, prepareWorkingDirectory } from '../../dist/process/container-directory.js';
import { type ContainerRecord, openContainerStore, openSandboxStore } from '../../dist/process/container-record.js';
import { processEnvironment } from '../../dist/process/environment.js';
import { openMachine } from '../../dist/process/machine.js';
import { onTerminal } from '../../dist/process/terminal.js';
import {
  directoryWith,
  onLinux,
  permissions,
  podConfig,
  podRecord,
  runAs,
  secured,
  withNamespaces,
  writeFiles,
} from '../support/fixtures.ts';
import { containerConfig } from '../support/runtime-bench.ts';

const mount = (path: string, source: string) => ({ container_path: path, host_path: source, readonly: false });
const machine = openMachine({ addresses: undefined, hostAddress: '192.0.2.1' });

function contextFor(t: Test, command: readonly string[], more: Partial<ContainerConfig> = {}) {
  return {
    config: containerConfig(command, more),
    directory: directoryWith(t),
    marker: 'r/c1',
    pod: podRecord({}, { ownAddress: false }),
  };
}

t.test('parseCidr excludes the network and broadcast addresses, except in a /31 or /32', async (t) => {
  const ranges = { '0.0.1.0/24': [257, 254], '0.0.1.0/30': [257, 2], '0.0.1.0/31': [256, 2], '0.0.1.0/32': [256, 1] };
  for (const [cidr, [first, count]] of Object.entries(ranges)) t.strictSame(parseCidr(cidr), { first, count });
  t.throws(() => parseCidr('fd00::/64'), { code: 'INVALID_POD_CIDR', message: '"fd00::/64" is not an IPv4 CIDR' });
});

t.test(
  'the address pool allocates in order, skips addresses in use, and continues from the same position after a restart',
  async (t) => {
    const path = join(directoryWith(t, { 'addresses.json': '{"next":"damaged"}' }), 'addresses.json');
    const open = () => openAddressPool({ range: parseCidr('10.0.0.0/29'), path });
    const pool = open();
    for (const last of [2, 3]) pool.hold(`10.0.0.${last}`);
    t.strictSame([pool.allocate(), pool.allocate()], ['10.0.0.1', '10.0.0.4']);
    pool.release('10.0.0.2');
    t.equal(open().allocate(), '10.0.0.5');
    t.strictSame([pool.allocate(), pool.allocate(), pool.allocate()], ['10.0.0.5', '10.0.0.6', '10.0.0.2']);
    t.throws(() => pool.allocate(), {
      code: 'ADDRESSES_EXHAUSTED',
      message: 'all 6 pod addresses of the node are in use',
    });
    t.throws(() => pool.release('10.0.0.9'), { message: '10.0.0.9 is released by its holder' });
  },
);

t.test(
  "the process runtime gives a pod the node's address if it uses the host network or there is no address pool",
  async (t) => {
    const addresses = openAddressPool({
      range: parseCidr('10.0.0.1/32'),
      path: join(directoryWith(t), 'addresses.json'),
    });
    const pooled = openMachine({ addresses, hostAddress: '10.0.0.1' });
    const onNode = { address: '10.0.0.1', ownAddress: false };
    t.strictSame(await pooled.openPod('p1', podConfig(withNamespaces({ network: 'NODE' }))), onNode);
    for (const linux of [{}, { security_context: {} }]) {
      pooled.holdPod(podRecord({}, onNode));
      const place = await pooled.openPod('p2', podConfig({ linux }));
      t.strictSame(place, { address: '10.0.0.1', ownAddress: true });
      await pooled.closePod(podRecord({}, onNode));
      await pooled.closePod(podRecord({}, place));
    }
    pooled.holdPod(podRecord({}, { address: '10.0.0.1' }));
    await t.rejects(pooled.openPod('p3', podConfig()), { code: 'ADDRESSES_EXHAUSTED' });
    machine.holdPod(podRecord());
    await machine.closePod(podRecord());
    t.strictSame(await machine.openPod('p1', podConfig()), { address: '192.0.2.1', ownAddress: false });
  },
);

t.test(
  "the process runtime links volumes into the container's directory, and resolves a working directory through them",
  async (t) => {
    const directory = directoryWith(t, { 'volume/': '', file: '' });
    const [root, volume] = [join(directory, 'c1/root'), join(directory, 'volume')];
    const mounts = [mount('/srv/www/app', volume), mount('/other', volume)];
    for (let times = 0; times < 2; times++) prepareRoot(root, mounts);
    t.equal(readlinkSync(join(root, 'srv/www/app')), volume);
    const places = {
      '': root,
      'a/b': join(root, 'a/b'),
      '/srv/www/app/new': join(root, 'srv/www/app/new'),
      [volume]: volume,
    };
    const prepare = (path: string) => prepareWorkingDirectory(root, containerConfig([], { mounts, working_dir: path }));
    for (const [path, expected] of Object.entries(places))
      t.strictSame([prepare(path), existsSync(expected)], [expected, true]);
    const invalid = (message: string) => ({ code: 'INVALID_CONTAINER', message });
    t.throws(() => prepare(join(directory, 'file')), { ...invalid('/file cannot be created: EEXIST'), cause: Error });
    t.throws(() => prepareRoot(root, [mount('/new', '/missing')]), invalid('the volume at /missing does not exist'));
    for (const path of ['.', '../up'])
      t.throws(() => prepareRoot(root, [mount(path, volume)]), invalid(`"${path}" lies outside`));
  },
);

t.test(
  "a container inherits the node's locale and PATH in the process runtime, and its pod can override any variable except FLOTILLA_CONTAINER",
  async (t) => {
    const passed = { LANG: 'de', LC_ALL: 'C', TZ: 'UTC', TMPDIR: '/t', SHELL: '/bin/zsh' };
    const base = { envs: [], marker: 'r/c1', address: undefined, hostname: 'web', home: '/c1' };
    const own = {
      HOME: '/c1',
      CONTAINER_ROOT: '/c1',
      USER: userName(),
      HOSTNAME: 'web',
      FLOTILLA_CONTAINER: 'r/c1',
    };
    const nodes = dirname(process.execPath);
    const { env } = process;
    t.teardown(() => void (process.env = env));
    process.env = { SECRET: 'hidden' };
    t.strictSame(processEnvironment(base), { ...own, PATH: nodes });
    process.env = { ...passed, PATH: '/bin' };
    t.strictSame(processEnvironment(base), { ...own, ...passed, PATH: `/bin:${nodes}` });
    const withVariables = (variables: Record<string, string>) =>
      processEnvironment({
        ...base,
        address: '127.20.1.2',
        envs: Object.entries(variables).map(([key, value]) => ({ key, value })),
      });
    t.hasStrict(withVariables({ HOME: '/h', FLOTILLA_CONTAINER: 'forged' }), {
      HOME: '/h',
      FLOTILLA_CONTAINER: 'r/c1',
      POD_IP: '127.20.1.2',
    });
    for (const variables of [{}, { NODE_OPTIONS: '' }])
      t.match(withVariables(variables)['NODE_OPTIONS'], /^--require "\/.*\/bind-pod-address\.cjs"$/);
    t.match(withVariables({ NODE_OPTIONS: '--inspect' })['NODE_OPTIONS'], /^--require ".*" --inspect$/);
  },
);

t.test(
  'the process runtime passes arguments and environment variables unchanged, even if the program is in a volume or its path contains an equals sign',
  needs('nice'),
  async (t) => {
    const volume = directoryWith(t);
    for (const name of ['run', 'a=b'])
      writeFileSync(join(volume, name), '#!/bin/sh\necho "$1|$ODD|$V0"', { mode: 0o755 });
    const more = {
      args: ['$HOME *'],
      envs: [{ key: 'ODD', value: '"`x`' }],
      mounts: [mount('/other', volume), mount('/app', volume)],
    };
    for (const program of ['/app/run', '/app/a=b', 'app/run', join(volume, 'run')]) {
      const { file, args, launch } = machine.firstProgram(contextFor(t, [program], more), undefined);
      const { output } = spawnSync(file, args, {
        ...launch,
        encoding: 'utf8',
        stdio: ['ignore', 'pipe', 'ignore', 'pipe'],
      });
      t.strictSame(
        [output[1], output[3], launch.env['FLOTILLA_CONTAINER']],
        ['$HOME *|"`x`|\n', '\0', 'r/c1'],
        program,
      );
    }
    writeFiles(volume, { text: '' });
    const problems = { missing: 'executable file not found', [join(volume, 'text')]: 'permission denied' };
    for (const [program, problem] of Object.entries(problems))
      t.throws(
        () => machine.firstProgram(contextFor(t, [program], { envs: [{ key: 'PATH', value: volume }] }), undefined),
        {
          code: 'INVALID_CONTAINER',
          message: `"${program}": ${problem}`,
        },
      );
  },
);

t.test('the process runtime runs a container as another user only if the kubelet is root', async (t) => {
  const ids = (security: Parameters<typeof secured>[0]) => {
    const {
      cwd: _,
      env: __,
      ...user
    } = machine.programForExec(contextFor(t, [], secured(security)), { argv: ['id'], tty: false }, {
      pid: 1,
    } as never).launch;
    return user;
  };
  if (process.getuid?.() === 0) {
    const owners = [{ run_as_user: { value: 7 } }, { run_as_group: { value: 8 } }].map((security) => {
      const { launch } = machine.firstProgram(contextFor(t, ['true'], secured(security)), undefined);
      return `${statSync(launch.cwd).uid}:${statSync(launch.cwd).gid}`;
    });
    t.strictSame(owners, ['7:0', '0:8'], 'the container owns its directory');
  }
  let own = 0;
  t.intercept(process, 'getuid', { value: () => own });
  t.intercept(process, 'getgid', { value: () => own + 1 });
  t.strictSame([ids({}), ids(runAs(7, 8)), ids({ run_as_group: { value: 8 } })], [{}, { uid: 7, gid: 8 }, { gid: 8 }]);
  own = 1000;
  t.strictSame([ids({}), ids(runAs(1000, 1001))], [{}, {}]);
  const refusal = (wanted: string) => ({
    code: 'INVALID_CONTAINER',
    message: `runs as user 1000 and group 1001 cannot run a container as ${wanted}`,
  });
  t.throws(() => ids({ run_as_user: { value: 7 } }), refusal('user 7 and group 1001'));
  t.throws(() => ids({ run_as_group: { value: 8 } }), refusal('user 1000 and group 8'));
});

t.test(
  'a command run on a terminal keeps its arguments and its exit code, and gets TERM=xterm',
  needs('Linux', 'script'),
  async (t) => {
    const argv = ['sh', '-c', 'test -t 0 && echo "$0 $TERM"; exit 3', "it's  $odd"];
    const { file, args, launch } = machine.programForExec(contextFor(t, []), { argv, tty: true }, { pid: 1 } as never);
    t.hasStrict(spawnSync(file, args, { ...launch, encoding: 'utf8' }), { status: 3, stdout: "it's  $odd xterm\r\n" });
    t.intercept(process, 'platform', { value: 'darwin' });
    t.strictSame(onTerminal(['top']), ['script', '-q', '/dev/null', 'top'], "BSD's script takes the command as it is");
  },
);

t.test(
  "a pod sandbox's stored log path is adjusted when the kubelet's directory is moved, and malformed record files are reported as damaged",
  async (t) => {
    const damaged = { a: 'null', b: '{"address":1,"config":{}}', c: '{"address":""}' };
    const top = directoryWith(
      t,
      Object.fromEntries(Object.entries(damaged).map(([id, text]) => [`old/pods/${id}/record.json`, text])),
    );
    openSandboxStore(join(top, 'old/pods')).write(podRecord({ log_directory: join(top, 'old/logs') }));
    renameSync(join(top, 'old'), join(top, 'new'));
    t.strictSame(openSandboxStore(join(top, 'new/pods')).readAll(), {
      records: [podRecord({ log_directory: join(top, 'new/logs') })],
      damaged: ['a', 'b', 'c'],
    });
    const shapes = ['null', '{"config":{},"phase":{}}', '{"sandboxId":"","phase":{}}', '{"sandboxId":"","config":{}}'];
    const containers = directoryWith(t, Object.fromEntries(shapes.map((text, id) => [`${id}/record.json`, text])));
    t.strictSame(openContainerStore(containers).readAll(), { records: [], damaged: ['0', '1', '2', '3'] });
  },
);

t.test(
  "the container store keeps a container's environment variables and arguments only in memory, and deletes them when the container exits",
  onLinux,
  async (t) => {
    const directory = join(directoryWith(t), 'state/containers');
    const store = openContainerStore(directory);
    t.equal(permissions(directory), '711');
    const config = containerConfig(['secret-command'], {
      args: ['secret-argument'],
      envs: [{ key: 'A', value: 'secret' }],
    });
    const record = (id: string, more: Partial<ContainerRecord> = {}): ContainerRecord => ({
      id,
      sandboxId: 'p1',
      createdAtMs: 1,
      config,
      phase: { state: 'created' },
      ...more,
    });
    const plain = record('a', { config: containerConfig(['true']) });
    const inMemory = () =>
      [...(openMemoryDirectory(directory)?.entries() ?? [])].sort(([a], [b]) => a.localeCompare(b));
    for (const one of [plain, record('b'), record('c'), record('d')]) store.write(one);
    t.notMatch(readFileSync(join(directory, 'b/record.json'), 'utf8'), 'secret');
    const file = inMemory()[0]?.[1] ?? '';
    const phase = {
      state: 'exited',
      startedAtMs: 1,
      finishedAtMs: 2,
      exit: { exitCode: 0, reason: '', message: '' },
    } as const;
    store.write(record('c', { phase }));
    t.strictSame(
      inMemory().map(([id]) => id),
      ['b', 'd'],
    );
    writeFiles(directory, { 'd/record.json': 'damaged' });
    writeFileSync(join(dirname(file), 'c'), JSON.stringify(config));
    const next = openContainerStore(directory);
    t.strictSame(next.readAll().records, [plain, record('b'), record('c', { phase, config: containerConfig([]) })]);
    t.strictSame(
      inMemory().map(([id]) => id),
      ['b'],
    );
    next.release('b');
    t.notOk(existsSync(dirname(file)));
  },
);
