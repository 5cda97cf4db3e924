/**
 * A program that creates cluster namespaces and starts a pod in them, for tests that kill it. It prints `ready` once
 * the pod runs.
 */
import type { Cgroup } from '@flotilla/linux';
import { openSandboxBench } from './sandbox-bench.ts';
import { containerConfig, createContainer, sandboxConfig } from './runtime-bench.ts';

const [directory, parent] = process.argv.slice(2);
const bench = await openSandboxBench({
  directory,
  cgroupParent: parent === undefined ? undefined : (JSON.parse(parent) as Cgroup),
});
const { containers, dial } = bench.node;
const { pod_sandbox_id: pod } = await containers.runPodSandbox({ config: sandboxConfig(bench) });
const program = `setsid sleep 3600 & exec sleep 3600`;
const id = await createContainer(containers, pod, containerConfig(['/bin/sh', '-c', program]));
await containers.startContainer({ container_id: id });
// Dial once so that the helper process that opens sockets inside the namespaces is running too.
await dial({ host: '10.244.1.1', port: 1 }).catch(() => undefined);
process.stdout.write('ready');
setInterval(() => undefined, 1 << 30);
