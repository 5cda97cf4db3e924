/**
 * Tests the sandbox runtime with containers that run the host's programs: networking, volumes, isolation from the host,
 * and cleanup after crashes.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import type { ContainerConfig } from '@flotilla/cri';
import { isBelow, listDescendants, machineMounts } from '@flotilla/linux';
import { findKeptNamespaces, keepNamespaces, openClusterNamespaces, remedyFor } from '@flotilla/runtime';
import { maskedPaths } from '../dist/masked-paths.js';
import { containerConfig, createContainer, logTexts, sandboxConfig } from './support/runtime-bench.ts';
import { openSandboxBench, whereAllowed, type SandboxBench } from './support/sandbox-bench.ts';

const server = (name: string): readonly string[] => [
  'node',
  '-e',
  `require('net').createServer((socket) => socket.end('${name}')).listen(80)`,
];

async function startPod(bench: SandboxBench, name: string, config: ContainerConfig) {
  const { containers } = bench.node;
  const { pod_sandbox_id: sandboxId } = await containers.runPodSandbox({ config: sandboxConfig(bench, name) });
  const id = await createContainer(containers, sandboxId, config);
  await containers.startContainer({ container_id: id });
  const { status } = await containers.podSandboxStatus({ pod_sandbox_id: sandboxId });
  return { id, sandboxId, address: status.network.ip, logPath: join(bench.logDirectory, name, config.log_path) };
}

/** Runs a shell script in a new pod, waits for it to exit, and returns its output lines. */
async function outputOf(bench: SandboxBench, script: string, more: Partial<ContainerConfig> = {}): Promise<string[]> {
  const { id, logPath } = await startPod(bench, 'pod', containerConfig(['/bin/sh', '-c', script], more));
  await until(async () => {
    const { status } = await bench.node.containers.containerStatus({ container_id: id });
    return status.state === 'CONTAINER_EXITED';
  });
  return logTexts(logPath);
}

async function openFor(test: Test): Promise<SandboxBench> {
  const bench = await openSandboxBench();
  test.teardown(() => bench.close());
  return bench;
}

await t.test(
  'two sandbox pods can both listen on port 80, and each can connect to the other and to itself',
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    const pods = [
      await startPod(bench, 'one', containerConfig(server('one'))),
      await startPod(bench, 'two', containerConfig(server('two'))),
    ];
    for (const { id } of pods) {
      for (const [index, { address }] of pods.entries()) {
        const ask = `require('net').connect(80, '${address}').on('error', () => process.exit(1)).pipe(process.stdout)`;
        const answer = await until(async () => {
          const request = { container_id: id, cmd: ['node', '-e', ask], timeout: 0 };
          const { exit_code: code, stdout } = await bench.node.containers.execSync(request);
          return code === 0 && Buffer.from(stdout);
        });
        test.equal(answer.toString(), ['one', 'two'][index]);
      }
    }
  },
);

await t.test(
  'the sandbox runtime mounts a volume at any path, and read-only if the pod requests that',
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    const volume = join(bench.directory, 'a volume');
    mkdirSync(volume);
    writeFileSync(join(volume, 'colour'), 'blue\n');
    const mounts = ['/etc/myapp', '/opt/not there/settings', '/usr/share/flotilla-test', '/etc/myapp/colour'].map(
      (path) => ({
        container_path: path,
        host_path: path.endsWith('colour') ? join(volume, 'colour') : volume,
        readonly: path !== '/opt/not there/settings',
      }),
    );
    const script = `cat /etc/myapp/colour "/opt/not there/settings/colour" /usr/share/flotilla-test/colour
    echo red 2>/dev/null > /etc/myapp/colour || echo refused; echo red > "/opt/not there/settings/size"; ls /usr/share | wc -l`;
    const lines = await outputOf(bench, script, { mounts });
    test.same(lines.slice(0, 4), ['blue', 'blue', 'blue', 'refused']);
    test.ok(Number(lines[4]) > 3, 'what the machine has beside the volume is still there');
    test.equal(readFileSync(join(volume, 'size'), 'utf8'), 'red\n');
  },
);

await t.test(
  'a sandbox container fails to start if its subPath, or a parent directory of the subPath, is a symlink',
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    const place = (name: string): string => join(bench.directory, name);
    for (const name of ['volume/part', 'secret']) {
      mkdirSync(place(name), { recursive: true });
      writeFileSync(place(`${name}/word`), `${name}\n`);
    }
    symlinkSync(place('secret'), place('volume/link'));
    symlinkSync(place('secret/word'), place('volume/word'));
    const mountOf = (name: string) => ({
      container_path: `/${name}`,
      host_path: place(`volume/${name}`),
      readonly: name === 'part/word',
      is_sub_path: true,
    });
    const script = 'cat /part/word; echo new > /part/other; echo new 2>/dev/null > /part/word || echo refused';
    const mounts = ['part', 'part/word'].map(mountOf);
    test.same(await outputOf(bench, script, { mounts }), ['volume/part', 'refused']);
    test.same(readdirSync(place('volume/part')), ['other', 'word']);
    for (const name of ['link', 'link/word', 'word']) {
      const config = containerConfig(['true'], { mounts: [mountOf(name)] });
      await test.rejects(startPod(bench, 'pod', config), { message: /it was replaced by a symlink/ }, name);
    }
  },
);

await t.test(
  "orphaned processes are reaped, both in a pod with a shared PID namespace and in the cluster's PID namespace",
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    const { containers } = bench.node;
    const orphanGoes =
      'orphan=$(sleep 1000 >/dev/null & echo $!); kill $orphan; while [ -e /proc/$orphan ]; do sleep 0.01; done';
    const linux = { security_context: { namespace_options: { pid: 'POD' } } } as const;
    const { pod_sandbox_id: pod } = await containers.runPodSandbox({ config: { ...sandboxConfig(bench), linux } });
    const id = await createContainer(containers, pod, containerConfig(['sleep', '3600']));
    await containers.startContainer({ container_id: id });
    const flood = await containers.execSync({ container_id: id, cmd: ['seq', '100000'], timeout: 0 });
    test.equal(flood.stdout.length, 64 << 10, "the kubelet keeps only the start of a probe's output");
    test.match(await containers.execSync({ container_id: id, cmd: ['sh', '-c', orphanGoes], timeout: 30 }), {
      exit_code: 0,
    });
    await test.resolves(bench.namespaces.run('timeout 30 sh -c "$1"', [orphanGoes]));
  },
);

await t.test(
  'a symlink race on the path to a mount point cannot make the sandbox runtime create files on the host',
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    const place = (name: string): string => join(bench.directory, name);
    for (const name of ['outer', 'inner', 'outside']) mkdirSync(place(name));
    // The attacker script repeatedly creates and removes a symlink that leads from a volume to a host directory outside
    // it. If the container has created a directory in its place, the script renames that directory out of the way.
    const swap = `const [way, target] = process.argv.slice(1);
    console.log('swapping');
    for (let n = 0; ; n++) {
      try { fs.symlinkSync(target, way); fs.unlinkSync(way); } catch { fs.renameSync(way, way + n); }
    }`;
    const attacker = spawn(process.execPath, ['-e', swap, place('outer/way'), place('outside')]);
    await once(attacker.stdout, 'data');
    const mounts = [
      { container_path: '/data', host_path: place('outer'), readonly: false },
      ...Array.from({ length: 10 }, (_, n) => ({
        container_path: `/data/way/${n}`,
        host_path: place('inner'),
        readonly: false,
      })),
    ];
    // Each pod start races with the attacker script that swaps a symlink into its mount path, so it may fail or
    // succeed.
    await Promise.allSettled(
      ['a', 'b', 'c', 'd'].map((name) => startPod(bench, name, containerConfig(['true'], { mounts }))),
    );
    attacker.kill();
    await once(attacker, 'exit');
    test.same(readdirSync(place('outside')), []);
  },
);

await t.test(
  "a restarted sandbox runtime reports a container's real exit code, even if it exited while no kubelet was running",
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    const volume = join(bench.directory, 'signs');
    mkdirSync(volume);
    const mounts = [{ container_path: '/signs', host_path: volume, readonly: false }];
    const start = (name: string, code: number) =>
      startPod(
        bench,
        name,
        containerConfig(['sh', '-c', `until [ -e /signs/${name} ]; do sleep 0.05; done; exit ${code}`], { mounts }),
      );
    const [early, late] = [await start('early', 0), await start('late', 3)];
    await bench.node.close();
    writeFileSync(join(volume, 'early'), '');
    await until(() => readFileSync(join(bench.directory, 'runtime/containers', early.id, 'exit-code'), 'utf8') !== '');
    const { containers } = await bench.reopen();
    writeFileSync(join(volume, 'late'), '');
    const endOf = (id: string) =>
      until(async () => {
        const { status } = await containers.containerStatus({ container_id: id });
        return status.state === 'CONTAINER_EXITED' && status;
      });
    test.match(await endOf(early.id), { exit_code: 0, reason: 'Completed' });
    test.match(await endOf(late.id), { exit_code: 3, reason: 'Error' });
  },
);

await t.test(
  "a sandbox container cannot see its node's state or the host's keys, home directories and logs",
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    // `flotilla up` stores a CA key like this one next to the runtime's directory.
    writeFileSync(join(bench.directory, 'ca.key'), 'flotilla-test-secret');
    const volume = join(bench.directory, 'volume');
    mkdirSync(volume);
    const script = `
    find / \\( -path /proc -o -path /usr -o -path /opt \\) -prune -o \\( -name ca.key -o -name shadow -o -name owner.json -o -name runtime.json \\) -print 2>/dev/null
    ls -A /home /root /var/log /var/lib
    cat /proc/1/root/old/etc/hostname "${bench.directory}/ca.key" 2>/dev/null
    echo searched`;
    const lines = await outputOf(bench, script, {
      mounts: [{ container_path: '/data', host_path: volume, readonly: false }],
    });
    test.same(
      lines.filter((line) => line !== ''),
      ['/home:', '/root:', '/var/lib:', '/var/log:', 'searched'],
    );
  },
);

await t.test(
  "a sandbox container has exactly containerd's default capabilities, and cannot mount file systems",
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    const lines = await outputOf(
      bench,
      "grep -E '^(Cap(Inh|Eff|Bnd|Amb)|NoNewPrivs)' /proc/self/status; mount -t tmpfs x /tmp 2>/dev/null || echo refused",
    );
    const [none, usual] = ['0000000000000000', '00000000a80425fb'];
    const sets = [`CapInh:\t${none}`, `CapEff:\t${usual}`, `CapBnd:\t${usual}`, `CapAmb:\t${none}`];
    test.same(lines, [...sets, 'NoNewPrivs:\t0', 'refused']);
  },
);

await t.test(
  'masked paths in /proc and /sys stay masked even if a volume replaces /dev/null',
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    const volume = join(bench.directory, 'dev');
    mkdirSync(volume);
    symlinkSync('/proc/sys/kernel/core_pattern', join(volume, 'null'));
    const [files, directories] = [
      ['/proc/interrupts', '/proc/kcore', '/proc/keys', '/proc/timer_list'],
      ['/proc/acpi', '/sys/firmware', '/sys/devices/virtual/powercap'],
    ].map((paths) => paths.filter((path) => existsSync(path))) as [string[], string[]];
    const script = `stat -c %t:%T ${files.join(' ')}; for path in ${directories.join(' ')}; do ls -A $path; done`;
    const mounts = [{ container_path: '/dev', host_path: volume, readonly: false }];
    test.same(
      await outputOf(bench, script, { mounts }),
      files.map(() => '1:3'),
    );
    test.ok(
      maskedPaths.includes('/sys/devices/virtual/powercap'),
      'the power meters are masked on machines that have them',
    );
  },
);

await t.test(
  "a container cannot modify the host's Perl, which sets up containers, through /proc/self/exe",
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    const { id } = await startPod(bench, 'pod', containerConfig(['sleep', '1d']));
    // The command tries to chmod `/proc/self/exe`, which is the host's Perl executable. It sets the mode that the file
    // already has, so it does no harm if it succeeds.
    const command = [
      '/proc/self/exe',
      '-e',
      'print chmod((stat "/proc/self/exe")[2], "/proc/self/exe") ? "changed" : $!, "\\n"',
    ];
    const { stdout } = await bench.node.containers.execSync({ container_id: id, cmd: command, timeout: 0 });
    test.equal(Buffer.from(stdout).toString(), 'Read-only file system\n', 'in a command');
    test.same(
      await outputOf(bench, '', { command, log_path: 'main/1.log' }),
      ['Read-only file system'],
      'in a container',
    );
  },
);

await t.test(
  "Node.js in a sandbox container sees the container's memory limit, also after a resize",
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    const { containers } = bench.node;
    const linux = { resources: { memory_limit_in_bytes: 256 << 20 } };
    const { id } = await startPod(bench, 'pod', containerConfig(['sleep', '1d'], { linux }));
    const cmd = ['node', '-p', 'process.constrainedMemory() >> 20'];
    const seen = async () =>
      Buffer.from((await containers.execSync({ container_id: id, cmd, timeout: 0 })).stdout).toString();
    test.equal(await seen(), '256\n');
    await containers.updateContainerResources({ container_id: id, linux: { memory_limit_in_bytes: 512 << 20 } });
    test.equal(await seen(), '512\n');
  },
);

await t.test(
  "programs in a pod's volume are never executed by the privileged container setup",
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    const volume = join(bench.directory, 'tools');
    mkdirSync(volume);
    for (const name of ['umount', 'mount', 'setpriv', 'chroot']) {
      writeFileSync(join(volume, name), '#!/bin/sh\necho planted\nexit 1\n', { mode: 0o755 });
    }
    const mounts = [{ container_path: '/usr/local/sbin', host_path: volume, readonly: true }];
    const { id } = await startPod(bench, 'pod', containerConfig(['sleep', '1d'], { mounts }));
    const { stdout } = await bench.node.containers.execSync({ container_id: id, cmd: ['echo', 'own'], timeout: 0 });
    test.equal(Buffer.from(stdout).toString(), 'own\n');
  },
);

await t.test(
  "a pod's environment variables do not affect the programs that set up its containers",
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    const envs = [
      { key: 'PATH', value: '/usr/bin:/nowhere' },
      { key: 'LD_PRELOAD', value: '/nowhere/library.so' },
      { key: 'with.dots and blanks', value: 'two\nlines' },
    ];
    const lines = await outputOf(bench, 'tr "\\n\\0" "/\\n" < /proc/1/environ | grep -E "^(PATH|LD_PRELOAD|with)"', {
      envs,
    });
    test.same(lines.filter((line) => !line.startsWith('ERROR: ld.so')).sort(), [
      'LD_PRELOAD=/nowhere/library.so',
      'PATH=/usr/bin:/nowhere',
      'with.dots and blanks=two/lines',
    ]);
  },
);

await t.test(
  "the init process of a container with has_init writes nothing to the container's terminal",
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    test.same(await outputOf(bench, 'true', { tty: true, has_init: true }), []);
  },
);

await t.test(
  'the sandbox runtime rejects a capability name that contains shell syntax instead of executing it',
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    const capabilities = { add_capabilities: [], drop_capabilities: ['$(echo kill)'] };
    await test.rejects(
      outputOf(bench, 'true', { linux: { security_context: { capabilities } } }),
      /not the name of a capability/,
    );
  },
);

/** Returns the identifier of a process's network namespace, or undefined if the process has exited. */
function networkOf(pid: number): string | undefined {
  try {
    return readlinkSync(`/proc/${pid}/ns/net`);
  } catch {
    return undefined;
  }
}

await t.test(
  "killing the process that owns a cluster's Linux namespaces leaves none of their processes or mounts behind",
  whereAllowed,
  async (test) => {
    const directory = mkdtempSync(join(tmpdir(), 'flotilla-owner-'));
    test.teardown(() => rmSync(directory, { recursive: true }));
    // Mounts in other temporary directories are ignored, because other test files create and remove them concurrently.
    const listMounts = () =>
      machineMounts().filter(({ point }) => isBelow(point, directory) || !isBelow(point, tmpdir()));
    const mountsBefore = listMounts();
    const owner = spawn(
      process.execPath,
      [fileURLToPath(new URL('support/sandbox-process.js', import.meta.url)), directory],
      {
        stdio: ['ignore', 'pipe', 'inherit'],
      },
    );
    await once(owner.stdout, 'data');
    const descendants = listDescendants(owner.pid ?? 0)
      .map((pid) => ({ pid, network: networkOf(pid) }))
      .filter(({ network }) => network !== undefined);
    const inside = descendants.filter(({ network }) => network !== networkOf(process.pid));
    test.ok(inside.length >= 5, 'init, two programs of a container, their parent, the socket helper');
    owner.kill('SIGKILL');
    // Wait until all descendants of the killed process have exited, including those outside the cluster's namespaces.
    // One of those, the process that writes container logs, may still be creating its socket.
    await until(() => descendants.every(({ pid, network }) => networkOf(pid) !== network));
    // The kernel destroys a namespace, with its mounts and network links, when its last process exits, so the host's
    // mounts must be unchanged.
    test.strictSame(listMounts(), mountsBefore);
  },
);

/** Lists the pods' network and PID namespaces, as found in the cluster's /run directory. */
function namespacesOf({ namespaces }: SandboxBench): readonly string[] {
  const kept = readdirSync(`/proc/${namespaces.identity.pid}/root/run`, { recursive: true, encoding: 'utf8' });
  return kept.filter((name) => /^(netns|pids)\//.test(name));
}

await t.test(
  'a restarted sandbox runtime cleans up a pod that the previous runtime was creating when it was killed',
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    const [records, atKill] = [join(bench.directory, 'runtime/sandboxes'), join(bench.directory, 'at kill')];
    const linux = { security_context: { namespace_options: { pid: 'POD' } } } as const;
    const opening = bench.node.containers.runPodSandbox({ config: { ...sandboxConfig(bench), linux } });
    cpSync(records, atKill, { recursive: true });
    await opening;
    await bench.node.close();
    rmSync(records, { recursive: true });
    cpSync(atKill, records, { recursive: true });
    test.not(namespacesOf(bench).length, 0);
    await bench.reopen();
    await until(() => namespacesOf(bench).length, { equals: 0 });
  },
);

await t.test(
  "a pod's network namespace is removed with the pod, even if the pod has deleted its own network interface",
  whereAllowed,
  async (test) => {
    const bench = await openFor(test);
    const { containers } = bench.node;
    const { pod_sandbox_id: id } = await containers.runPodSandbox({ config: sandboxConfig(bench) });
    await bench.namespaces.run('nsenter --net="/run/netns/$1" ip link delete eth0', [id]);
    await containers.removePodSandbox({ pod_sandbox_id: id });
    test.same(namespacesOf(bench), []);
  },
);

await t.test(
  'trySandbox, which checks whether the sandbox runtime works on this machine, leaves no files behind if it is killed midway',
  whereAllowed,
  async (test) => {
    const directory = mkdtempSync(join(tmpdir(), 'flotilla-owner-'));
    test.teardown(() => rmSync(directory, { recursive: true }));
    const trial = new URL('../dist/sandbox/trial.js', import.meta.url).href;
    const program = `import { watch } from 'node:fs';
    import { trySandbox } from '${trial}';
    watch(process.env.TMPDIR, () => process.kill(process.pid, 'SIGKILL'));
    await trySandbox();`;
    const owner = spawn(process.execPath, ['--input-type=module', '-e', program], {
      env: { PATH: process.env['PATH'], TMPDIR: directory },
      stdio: 'inherit',
    });
    test.same(await once(owner, 'exit'), [null, 'SIGKILL']);
    await until(() => readdirSync(directory).length, { equals: 0 });
  },
);

await t.test(
  'remedyFor names the sysctl that forbids user namespaces, or else suggests container security options',
  (test) => {
    const settings = new Map([
      ['kernel/unprivileged_userns_clone', '1'],
      ['user/max_user_namespaces', '0'],
    ]);
    test.match(
      remedyFor((path) => settings.get(path)),
      /sysctl -w user\.max_user_namespaces=/,
    );
    test.match(
      remedyFor(() => undefined),
      /--security-opt seccomp=unconfined/,
    );
    test.end();
  },
);

await t.test(
  "a cluster's Linux namespaces can be made to outlive the process that created them, and are destroyed when the file that records them is deleted",
  whereAllowed,
  async (test) => {
    const directory = mkdtempSync(join(tmpdir(), 'flotilla-kept-'));
    const file = join(directory, 'namespaces.json');
    const namespaces = await keepNamespaces({ namespaces: await openClusterNamespaces(), layout: 'plain' }, file);
    await namespaces.close();
    const found = findKeptNamespaces(file);
    test.match(found, { layout: 'plain', namespaces: { identity: namespaces.identity } });
    await test.resolves(namespaces.run('true', []));
    rmSync(directory, { recursive: true });
    await until(() => !existsSync(namespaces.network));
  },
);
