/**
 * Tests that a thousand container starts leak nothing, neither in the cluster's namespaces while they exist, nor on the
 * host after the namespaces are killed.
 */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { existsSync, readFileSync, readdirSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import { allEnded } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { childCgroupNames } from '@flotilla/linux';
import { sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { containerConfig, createContainer, sandboxConfig } from './support/runtime-bench.ts';
import { openSandboxBench, whereAllowed, type SandboxBench } from './support/sandbox-bench.ts';
import { temporaryDirectory } from '@flotilla/oci/test/support/image-bench';

const [lives, podsPerLife, startsAPod] = [sized({ small: 3, full: 25 }), 4, 10];
/** The number of processes in otherwise empty cluster namespaces: the init shell and its `cat`. */
const ownProcesses = 2;
/**
 * The two container commands, which are used alternately. Both leave an orphan process in a separate session; the first
 * exits by itself and the second keeps running.
 */
const programs = ['setsid sleep 3600 & exit 1', 'setsid sleep 3600 & exec sleep 3600'] as const;

async function startContainer({ node }: SandboxBench, pod: string, program: string): Promise<string> {
  const id = await createContainer(node.containers, pod, containerConfig(['sh', '-c', program]));
  await node.containers.startContainer({ container_id: id });
  return id;
}

async function openPod(bench: SandboxBench, name: string): Promise<string> {
  return (await bench.node.containers.runPodSandbox({ config: sandboxConfig(bench, name) })).pod_sandbox_id;
}

async function restartOften(bench: SandboxBench, name: string): Promise<void> {
  const { containers } = bench.node;
  const pod = await openPod(bench, name);
  for (let start = 0; start < startsAPod; start++) {
    const id = await startContainer(bench, pod, programs[start % 2 === 0 ? 0 : 1]);
    await containers.removeContainer({ container_id: id });
  }
  await containers.removePodSandbox({ pod_sandbox_id: pod });
}

const pidsIn = (proc: string): readonly string[] => readdirSync(proc).filter((name) => /^\d+$/.test(name));

function contentsOf({ namespaces, directory }: SandboxBench) {
  const holder = `/proc/${namespaces.identity.pid}`;
  const firstWords = (file: string) => readFileSync(join(holder, file), 'utf8').match(/^ *\S+/gm);
  return {
    processes: pidsIn(join(holder, 'root/proc')).length,
    // Only the pods' mounts below /run are compared, because other mounts of the machine may change during the test.
    mounts: readFileSync(join(holder, 'mounts'), 'utf8').match(/ \/run\/(netns|pids)\/\S+/g),
    links: firstWords('net/dev'),
    routes: firstWords('net/route'),
    cgroups: childCgroupNames(namespaces.cgroup),
    records: ['sandboxes', 'containers'].flatMap((name) => readdirSync(join(directory, 'runtime', name))),
  };
}

/**
 * Returns true if any process of the container is running on the host. Every such process has the container's ID in its
 * environment.
 */
function runsOnMachine(containerId: string): boolean {
  return pidsIn('/proc').some((pid) => {
    try {
      return readFileSync(`/proc/${pid}/environ`, 'latin1').includes(containerId);
    } catch {
      // The process has exited, or belongs to another user.
      return false;
    }
  });
}

/** Returns the files and directories below `directory` that this process has open. */
function openFiles(directory: string): readonly string[] {
  const links = readdirSync('/proc/self/fd').map((fd) => `/proc/self/fd/${fd}`);
  return links
    .flatMap((link) => (existsSync(link) ? [readlinkSync(link)] : []))
    .filter((path) => path.startsWith(directory));
}

await t.test(
  `the sandbox runtime leaks no resources when containers restart ${lives * podsPerLife * startsAPod} times and the cluster's Linux namespaces are destroyed ${lives} times`,
  whereAllowed,
  async (test) => {
    const directory = temporaryDirectory(test);
    for (let life = 0; life < lives; life++) {
      const bench = await openSandboxBench({ directory });
      const { node, namespaces } = bench;
      // Remove the pod that is left from the namespaces killed in the previous round, as a kubelet would.
      for (const { id } of (await node.containers.listPodSandbox({})).items) {
        await node.containers.removePodSandbox({ pod_sandbox_id: id });
      }
      const before = contentsOf(bench);
      await Promise.all(Array.from({ length: podsPerLife }, (_, index) => restartOften(bench, `pod-${index}`)));
      // Wait for the process count to drop, because a killed process disappears only shortly after the signal.
      await until(() => contentsOf(bench).processes === ownProcesses);
      test.strictSame(contentsOf(bench), { ...before, processes: ownProcesses, records: [] });

      const id = await startContainer(bench, await openPod(bench, 'last'), programs[1]);
      test.ok(runsOnMachine(id));
      await node.close();
      process.kill(namespaces.identity.pid, 'SIGKILL');
      await until(() => !runsOnMachine(id));
      await namespaces.close();
      test.notOk(namespaces.cgroup.some(({ path }) => existsSync(path)));
    }
    test.same(openFiles(directory), []);
  },
);

await t.test(
  "startContainer succeeds even if the container exits while the runtime's event loop is stalled",
  whereAllowed,
  async (test) => {
    const bench = await openSandboxBench({ directory: temporaryDirectory(test) });
    const pods = await Promise.all(['a', 'b', 'c'].map((name) => openPod(bench, name)));
    // Blocks the event loop after each spawn, as an overloaded machine does.
    const stall = (): void => process.nextTick(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300));
    subscribe('child_process', stall);
    test.teardown(async () => {
      unsubscribe('child_process', stall);
      await bench.node.close();
      await bench.namespaces.close();
    });
    const startOften = async (pod: string): Promise<void> => {
      for (let start = 0; start < 4; start++) await startContainer(bench, pod, 'exit 0');
    };
    await test.resolves(allEnded(pods.map(startOften)));
  },
);
