/**
 * Tests the cgroups of sandbox containers, on each cgroup version that the current user may write to. The test of
 * resource limits also needs the cpu, memory and pids controllers.
 */
import { execFileSync, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import type { LinuxContainerResources } from '@flotilla/cri';
import {
  type Cgroup,
  cgroupJoinFiles,
  readProcessCgroup,
  childCgroup,
  childCgroupNames,
  cgroupControllers,
  createCgroup,
  createParentCgroup,
  delegatedCgroup,
  listDescendants,
  identifyProcess,
  isRunning,
  mayManageCgroup,
  processesInCgroup,
  readCgroupFile,
  removeCgroup,
} from '@flotilla/linux';
import { openClusterNamespaces } from '@flotilla/runtime';
import { isRoot, plainUser, plainUid, runAgain } from './support/other-users.ts';
import { containerConfig, createContainer, sandboxConfig } from './support/runtime-bench.ts';
import { openSandboxBench, whereAllowed, type SandboxBench } from './support/sandbox-bench.ts';

const read = (cgroup: Cgroup, file: string): string => readCgroupFile(cgroup, file).trim();
const delegated = delegatedCgroup();
const withCgroups = { skip: whereAllowed.skip || (delegated.length === 0 && 'this user has no cgroups') };
const isV1 = delegated.some(({ version }) => version === 1);
/**
 * The cgroup v2 hierarchy that a machine has alongside v1. It may have no controllers, but only the test of resource
 * limits needs any.
 */
const bareV2 = isV1 ? readProcessCgroup('self').filter((one) => one.version === 2 && mayManageCgroup(one)) : [];

function ownParent(test: Test, top: Cgroup): Cgroup {
  const parent = childCgroup(top, `test-${randomUUID()}`);
  createParentCgroup(parent);
  // The removal is retried, because a killed process stays in its cgroup until the kernel has finished terminating it.
  test.teardown(() => until(() => removeCgroup(parent)));
  return parent;
}

async function start(bench: SandboxBench, script: string, resources: LinuxContainerResources = {}) {
  const { containers } = bench.node;
  const { pod_sandbox_id: podId } = await containers.runPodSandbox({
    config: { ...sandboxConfig(bench), linux: { resources } },
  });
  const id = await createContainer(containers, podId, containerConfig(['sh', '-c', script], { linux: { resources } }));
  await containers.startContainer({ container_id: id });
  const pod = childCgroup(bench.namespaces.cgroup, podId);
  return { id, pod, cgroup: childCgroup(pod, id) };
}

for (const top of bareV2.length > 0 ? [delegated, bareV2] : [delegated]) {
  const version = `v${top[0]?.version ?? 2}`;

  await t.test(
    `cgroup ${version}: a container and its execs share one cgroup, which is removed when the container exits`,
    withCgroups,
    async (test) => {
      const bench = await openSandboxBench({ cgroupParent: ownParent(test, top) });
      test.teardown(() => bench.close());
      const { id, cgroup } = await start(bench, 'exec sleep 3600');
      test.ok(cgroup.every((directory) => processesInCgroup([directory]).length > 0));
      await bench.node.close();
      const { containers } = await bench.reopen();
      const cmd = ['sh', '-c', 'cut -d: -f3 /proc/1/cgroup /proc/self/cgroup | sort -u'];
      const { stdout } = await containers.execSync({ container_id: id, cmd, timeout: 0 });
      test.equal(Buffer.from(stdout).toString(), '/\n');
      await containers.stopContainer({ container_id: id, timeout: 0 });
      test.notOk(cgroup.some(({ path }) => existsSync(path)));

      const { pod_sandbox_id: pod } = await containers.runPodSandbox({ config: sandboxConfig(bench, 'broken') });
      const broken = await createContainer(containers, pod, containerConfig(['/no/such/program']));
      await test.rejects(containers.startContainer({ container_id: broken }));
      test.same(childCgroupNames(childCgroup(bench.namespaces.cgroup, pod)), [], 'a failed start leaves no cgroup');
      await containers.stopPodSandbox({ pod_sandbox_id: pod });
      test.notOk(childCgroupNames(bench.namespaces.cgroup).includes(pod));
    },
  );

  await t.test(
    `cgroup ${version}: a pause sends no signal, lets commands start, and outlives the kubelet`,
    withCgroups,
    async (test) => {
      const bench = await openSandboxBench({ cgroupParent: ownParent(test, top) });
      test.teardown(() => bench.close());
      const script = 'trap "echo signalled >>/tmp/log" CONT; while :; do echo tick >>/tmp/log; sleep 0.01; done';
      const { id, pod, cgroup } = await start(bench, script);
      let { node } = bench;
      const readLog = async (): Promise<string> => {
        const { stdout } = await node.containers.execSync({ container_id: id, cmd: ['cat', '/tmp/log'], timeout: 0 });
        return Buffer.from(stdout).toString();
      };
      await until(async () => (await readLog()) !== '');
      await node.streaming.setPaused({ container_id: id, paused: true });
      test.match(read(cgroup, 'freezer.state') + read(cgroup, 'cgroup.events'), /FROZEN|frozen 1/);
      const paused = await readLog();
      await node.close();
      node = await bench.reopen();
      test.equal(await readLog(), paused);
      await node.streaming.setPaused({ container_id: id, paused: false });
      await until(async () => (await readLog()).length > paused.length + 20);
      test.notMatch(await readLog(), 'signalled');
      await node.streaming.setPaused({ container_id: id, paused: true });
      await node.containers.stopContainer({ container_id: id, timeout: 0 });
      test.same(childCgroupNames(pod), []);
    },
  );

  await t.test(
    `cgroup ${version}: no cgroup is left behind when the process that owns a cluster's Linux namespaces is killed`,
    withCgroups,
    async (test) => {
      const parent = ownParent(test, top);
      const directory = mkdtempSync(join(tmpdir(), 'flotilla-owner-'));
      test.teardown(() => rmSync(directory, { recursive: true }));
      const program = fileURLToPath(new URL('support/sandbox-process.js', import.meta.url));
      const owner = spawn(process.execPath, [program, directory, JSON.stringify(parent)], {
        stdio: ['ignore', 'pipe', 'inherit'],
      });
      await once(owner.stdout, 'data');
      test.equal(childCgroupNames(parent).length, 1);
      const orphans = listDescendants(owner.pid ?? 0).flatMap((pid) => identifyProcess(pid) ?? []);
      owner.kill('SIGKILL');
      await until(() => childCgroupNames(parent).length, { equals: 0 });
      // Wait for all processes to exit before the directory is removed, because a container's parent shell may still be
      // writing the exit code into it.
      await until(() => !orphans.some(isRunning));
    },
  );

  await t.test(
    `cgroup ${version}: openClusterNamespaces removes abandoned cluster cgroups, and keeps those of running clusters`,
    withCgroups,
    async (test) => {
      const cgroupParent = ownParent(test, top);
      const living = await openClusterNamespaces({ cgroupParent });
      const ended = await openClusterNamespaces({ cgroupParent });
      await ended.close();
      for (const name of ['', 'pod', 'pod/container']) createCgroup(childCgroup(ended.cgroup, name));
      createCgroup(childCgroup(living.cgroup, 'pod'));
      await (await openClusterNamespaces({ cgroupParent })).close();
      test.same(
        childCgroupNames(cgroupParent).map((name) => childCgroup(cgroupParent, name)),
        [living.cgroup],
      );
      test.ok(childCgroupNames(living.cgroup).includes('pod'));
      await living.close();
    },
  );
}

const withControllers = {
  skip:
    withCgroups.skip ||
    (!['cpu', 'memory', 'pids'].every((name) => cgroupControllers(delegated).includes(name)) &&
      'the cgroups lack a controller'),
};

await t.test(
  "a sandbox container's cgroup enforces its CPU and memory limits, including new limits after a resize",
  withControllers,
  async (test) => {
    const bench = await openSandboxBench();
    test.teardown(() => bench.close());
    const { containers } = bench.node;
    const resources = { cpu_quota: 20_000, cpu_period: 100_000, memory_limit_in_bytes: 16 << 20 };
    const { id, pod, cgroup } = await start(
      bench,
      'while [ ! -e /dev/shm/stop ]; do :; done; exec cp /dev/zero /dev/shm/full',
      resources,
    );
    await until(() => /^nr_throttled [1-9]/m.test(read(cgroup, 'cpu.stat')));
    await containers.updateContainerResources({
      container_id: id,
      linux: { memory_limit_in_bytes: 32 << 20, cpu_shares: 2048 },
    });
    const [quota, weight, memory] = isV1
      ? (['cpu.cfs_quota_us', 'cpu.shares', 'memory.limit_in_bytes'] as const)
      : (['cpu.max', 'cpu.weight', 'memory.max'] as const);
    test.same(
      [quota, weight, memory].map((file) => read(cgroup, file)),
      isV1 ? ['-1', '2048', '33554432'] : ['max 100000', '79', '33554432'],
    );
    test.same(
      ['pids.max', memory].map((file) => read(pod, file)),
      ['4096', String(48 << 20)],
    );
    await containers.execSync({ container_id: id, cmd: ['touch', '/dev/shm/stop'], timeout: 0 });
    const ended = await until(async () => {
      const { status } = await containers.containerStatus({ container_id: id });
      return status.state === 'CONTAINER_EXITED' && status;
    });
    test.match(ended, { reason: 'OOMKilled', exit_code: 137 });
  },
);

/**
 * When run as root, repeat this file as an unprivileged user who starts in a delegated cgroup, as under
 * `systemd-run --user --scope`.
 */
if (isRoot && withCgroups.skip === false) {
  const given = ownParent(t, [...delegated, ...bareV2]);
  const scope = childCgroup(given, 'scope');
  createCgroup(scope);
  execFileSync('chown', ['-R', plainUid, ...given.map(({ path }) => path)]);
  const user = plainUser();
  const enter = 'for file in $0; do echo 0 > "$file"; done; exec "$@"';
  const become = ['sh', '-ec', enter, cgroupJoinFiles(scope).join(' '), ...user.become];
  await runAgain(import.meta.url, { ...user, name: 'as a user with a delegated cgroup', become });
}
