/** Containers in cgroups. The tests of limits need a machine whose controllers are on cgroup v2; the others need any cgroup v2 to write to. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  rmdirSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t, { type Test } from 'tap';
import type { LinuxContainerResources } from '@flotilla/cri';
import { mayManageCgroup, openClusterNamespaces, ownCgroups } from '@flotilla/runtime';
import { isRoot, plainUser, plainUid, runAgain } from './support/other-users.ts';
import { containerConfig, createContainer, sandboxConfig, until } from './support/runtime-bench.ts';
import { openSandboxBench, whereAllowed, type SandboxBench } from './support/sandbox-bench.ts';

const read = (...path: string[]): string => readFileSync(join(...path), 'utf8').trim();
const top = process.platform === 'linux' ? ownCgroups().find(mayManageCgroup) : undefined;
const withCgroups = { skip: whereAllowed.skip || (top === undefined && 'this user has no cgroup v2') };
const hasControllers = top !== undefined && /\bcpu\b.*\bmemory\b/.test(read(top, 'cgroup.subtree_control'));
const withControllers = { skip: withCgroups.skip || (!hasControllers && 'cgroup v2 hands out no cpu and memory here') };

/** A process that was killed stays in its cgroup until the kernel has ended it. */
async function removeWhenEmpty(cgroup: string): Promise<void> {
  await until(() => read(cgroup, 'cgroup.events').includes('populated 0'));
  rmdirSync(cgroup);
}

function ownParent(test: Test): string {
  const parent = mkdtempSync(join(top ?? '', 'test-'));
  test.teardown(() => removeWhenEmpty(parent));
  return parent;
}

function cgroupsIn(parent: string): readonly string[] {
  return readdirSync(parent, { withFileTypes: true }).flatMap((entry) => (entry.isDirectory() ? [entry.name] : []));
}

async function start(bench: SandboxBench, script: string, resources: LinuxContainerResources = {}) {
  const { containers } = bench.node;
  const { pod_sandbox_id: pod } = await containers.runPodSandbox({ config: sandboxConfig(bench) });
  const id = await createContainer(containers, pod, containerConfig(['sh', '-c', script], { linux: { resources } }));
  await containers.startContainer({ container_id: id });
  return { id, cgroup: join(bench.namespaces.cgroup ?? '', id) };
}

await t.test(
  'a container and its commands share a cgroup, which ends with the container',
  withCgroups,
  async (test) => {
    const cgroupParent = ownParent(test);
    const bench = await openSandboxBench({ cgroupParent });
    test.teardown(() => bench.close());
    const { id, cgroup } = await start(bench, 'exec sleep 3600');
    test.not(read(cgroup, 'cgroup.procs'), '');
    await bench.node.close();
    const { containers } = await bench.reopen();
    const cmd = ['grep', '-h', '^0::', '/proc/1/cgroup', '/proc/self/cgroup'];
    const { stdout } = await containers.execSync({ container_id: id, cmd, timeout: 0 });
    test.equal(Buffer.from(stdout).toString(), '0::/\n0::/\n');
    await containers.stopContainer({ container_id: id, timeout: 0 });
    test.notOk(existsSync(cgroup));

    const { pod_sandbox_id: pod } = await containers.runPodSandbox({ config: sandboxConfig(bench, 'broken') });
    const broken = await createContainer(containers, pod, containerConfig(['/no/such/program']));
    await test.rejects(containers.startContainer({ container_id: broken }));
    test.same(cgroupsIn(bench.namespaces.cgroup ?? ''), [], 'a failed start leaves no cgroup');
  },
);

await t.test('no cgroup is left when the owner of the namespaces is killed', withCgroups, async (test) => {
  const parent = ownParent(test);
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-owner-'));
  test.teardown(() => rmSync(directory, { recursive: true }));
  const program = fileURLToPath(new URL('support/sandbox-process.js', import.meta.url));
  const owner = spawn(process.execPath, [program, directory, parent], { stdio: ['ignore', 'pipe', 'inherit'] });
  await once(owner.stdout, 'data');
  test.match(read(parent, 'cgroup.events'), 'populated 1');
  owner.kill('SIGKILL');
  await until(() => cgroupsIn(parent).length === 0);
});

await t.test('opening namespaces removes abandoned cgroups, and no others', withCgroups, async (test) => {
  const cgroupParent = ownParent(test);
  const [living, ended] = [
    await openClusterNamespaces({ cgroupParent }),
    await openClusterNamespaces({ cgroupParent }),
  ];
  await ended.close();
  mkdirSync(join(ended.cgroup ?? cgroupParent, 'container'), { recursive: true });
  await (await openClusterNamespaces({ cgroupParent })).close();
  test.same(
    cgroupsIn(cgroupParent).map((name) => join(cgroupParent, name)),
    [living.cgroup],
  );
  await living.close();
});

await t.test(
  'the kernel keeps the limits of a container, and new ones after a resize',
  withControllers,
  async (test) => {
    const bench = await openSandboxBench();
    test.teardown(() => bench.close());
    const { containers } = bench.node;
    const { id, cgroup } = await start(bench, 'while :; do :; done', { cpu_quota: 20_000, cpu_period: 100_000 });
    await until(() => /^nr_throttled [1-9]/m.test(read(cgroup, 'cpu.stat')));
    const linux = { memory_limit_in_bytes: 32 << 20, cpu_shares: 1024 };
    await containers.updateContainerResources({ container_id: id, linux });
    test.same(
      ['cpu.max', 'cpu.weight', 'memory.max'].map((file) => read(cgroup, file)),
      ['max 100000', '39', '33554432'],
    );
    // Files in memory belong to no process, so measuring would not find them.
    await containers.execSync({ container_id: id, cmd: ['cp', '/dev/zero', '/dev/shm/full'], timeout: 0 });
    const ended = await until(async () => {
      const { status } = await containers.containerStatus({ container_id: id });
      return status.state === 'CONTAINER_EXITED' && status;
    });
    test.match(ended, { reason: 'OOMKilled', exit_code: 137 });
  },
);

/** Again as a user who starts in a cgroup that was delegated to that user, as under `systemd-run --user --scope`. */
if (isRoot && withCgroups.skip === false) {
  const delegated = ownParent(t);
  const scope = join(delegated, 'scope');
  mkdirSync(scope);
  t.teardown(() => removeWhenEmpty(scope));
  if (hasControllers) writeFileSync(join(delegated, 'cgroup.subtree_control'), '+cpu +memory');
  execFileSync('chown', ['-R', plainUid, delegated]);
  const user = plainUser();
  const become = ['sh', '-c', 'echo $$ > "$0/cgroup.procs" && exec "$@"', scope, ...user.become];
  await runAgain(import.meta.url, { ...user, name: 'as a user with a delegated cgroup', become });
}
